// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshEngine
package import MeshMembership

extension ReportedIssue {
    private static let textBytesMax: Int = 400

    /// Encodes an issue for a server's health report. An empty subject means the report's author.
    init(_ issue: HealthIssue, subject: String = "") {
        var writer = WireWriter()
        for (name, value) in issue.parameters.sorted(by: { $0.key.rawValue < $1.key.rawValue }) {
            // A parameter is its name, a type tag (0 for a number, 1 for text) and its value.
            writer.short(name.rawValue.utf8)
            switch value {
            case .number(let number):
                writer.u8(0)
                writer.signed(number)
            case .text(let text):
                let ellipsis: String = text.utf8.count > Self.textBytesMax ? "…" : ""
                writer.u8(1)
                writer.medium(Array(text.utf8.prefix(Self.textBytesMax)) + ellipsis.utf8)
            }
        }
        self.init(code: issue.code.rawValue, subject: subject, details: writer.bytes)
    }

    /// An issue that this release cannot read becomes `unknownTrouble`.
    func decoded(from author: ObservedServer) -> HealthIssue {
        let name: String = subject.isEmpty ? author.fullName : "\(author.site)/\(subject)"
        guard let issueCode = HealthIssue.Code(rawValue: code), let values = try? parameters()
        else {
            return HealthIssue(.unknownTrouble, name, with: [.cause: .text(code)])
        }
        return HealthIssue(issueCode, name, with: values)
    }

    /// Nil if the issue has no cause, or this release cannot read it.
    package var cause: String? {
        guard let values = try? parameters(), case .text(let text) = values[.cause] else {
            return nil
        }
        return text
    }

    private func parameters() throws(WireError) -> [HealthIssue.Parameter: HealthIssue.Value] {
        var reader = WireReader(details)
        var values: [HealthIssue.Parameter: HealthIssue.Value] = [:]
        while reader.left > 0 {
            let name: String = try reader.name("parameter")
            let value: HealthIssue.Value
            if try reader.u8() == 0 {
                value = .number(try reader.signed())
            } else {
                let bytes: [UInt8] = try reader.medium("text", limit: details.count)
                value = .text(String(decoding: bytes, as: UTF8.self))
            }
            if let parameter = HealthIssue.Parameter(rawValue: name) { values[parameter] = value }
        }
        return values
    }
}

extension ObservedServer {
    /// The issues that the server reports about itself; empty if its report is stale.
    var selfReportedIssues: [HealthIssue] {
        freshIssues.filter(\.subject.isEmpty).map { $0.decoded(from: self) }
    }

    /// What it reports about the servers of its site, while it responds.
    var witnessedIssues: [HealthIssue] {
        freshIssues.filter { state == .alive && !$0.subject.isEmpty }.map { $0.decoded(from: self) }
    }

    private var freshIssues: [ReportedIssue] { isReportFresh ? report?.issues ?? [] : [] }
}
