// SPDX-License-Identifier: Apache-2.0

package import MeshMembership

/// One problem with a server, an address, an interface or a scope. It contains no prose.
///
/// `issues.toml` declares each code, with its urgency, its parameters and its texts.
package struct HealthIssue: Hashable, Sendable {
    /// The name of a parameter. Raw values are part of the API.
    package enum Parameter: String, CaseIterable, Sendable {
        case address, cause, count, fingerprint, first, free, path, rate, reason, second, seconds
        case servers, total, active, channel, port, release, namespace
        case percent, token, service
    }

    package enum Value: Hashable, Sendable {
        case text(String)
        case number(Int64)

        package static func count(_ value: some BinaryInteger) -> Value {
            .number(Int64(clamping: value))
        }

        package static func seconds(_ value: Duration) -> Value {
            .number(value.components.seconds)
        }
    }

    /// The `cause` of `away` when no server of the site responds.
    package static let siteOffline: String = "site_offline"

    package let code: Code
    /// What it is about. A server is named `SITE/NAME`.
    package let subject: String
    package var parameters: [Parameter: Value]

    package init(_ code: Code, _ subject: String, with parameters: [Parameter: Value?] = [:]) {
        (self.code, self.subject) = (code, subject)
        self.parameters = parameters.compactMapValues { $0 }
    }

    init(_ code: Code, _ subject: String, records: PendingRecords) {
        self.init(
            code, subject, with: [.count: .count(records.count), .seconds: .seconds(records.age)])
    }

    package func text(_ name: Parameter) -> String? {
        if case .text(let text) = parameters[name] { text } else { nil }
    }

    package func number(_ name: Parameter) -> Int64? {
        if case .number(let number) = parameters[name] { number } else { nil }
    }
}

extension ServerReport.HealthCode {
    /// The name in the API and in metrics.
    package var name: String { code?.rawValue ?? "trouble_\(rawValue)" }
}
