// SPDX-License-Identifier: Apache-2.0

internal import MeshCore

/// A health issue in a server's report. This module relays it without knowing any code.
package struct ReportedIssue: Hashable, Sendable {
    /// The limit for the encoded issues of one report.
    package static let byteCountMax: Int = 1024

    /// The issue's code, as the HTTP API shows it.
    package let code: String
    /// The name of a server of the author's site; empty for the author's own health.
    package let subject: String
    /// The encoded parameters.
    package let details: [UInt8]

    /// The code and a non-empty subject must be valid names.
    package init(code: String, subject: String, details: [UInt8]) {
        self.code = code
        self.subject = subject
        self.details = details
    }

    /// The encoded size, which includes four bytes of length prefixes.
    package var byteCount: Int { code.utf8.count + subject.utf8.count + details.count + 4 }
}

/// Older servers reject a report with a new field, but relay any scope in its record counts. So
/// issues are encoded in Base32 and split over the group names of dummy scopes `_i10`, `_i11` and
/// so on. The numbers start at 10 so that they sort as text.
extension [ReportedIssue] {
    /// How many entries of the report's scope list they take.
    package var entryCount: Int { entries.count }

    var entries: [Scope] {
        var writer = WireWriter()
        for issue in self {
            writer.short(issue.code.utf8)
            writer.short(issue.subject.utf8)
            writer.medium(issue.details)
        }
        let text: String = Base32.encode(writer.bytes)
        return stride(from: 0, to: text.count, by: Name.byteCountMax).enumerated().map {
            let part: Substring = text.dropFirst($1).prefix(Name.byteCountMax)
            return Scope(namespace: "_i\($0 + 10)", audience: .group(String(part)))
        }
    }

    /// Extracts the issues and removes their dummy scopes. Scopes that would not encode to the same
    /// bytes again are left in place, because the report's signature covers them.
    init(removingFrom counts: inout [Scope: UInt64]) {
        self = []
        let found: [Scope] = counts.filter {
            $1 == 0 && $0.namespace.hasPrefix("_i") && UInt8($0.namespace.dropFirst(2)) != nil
        }.keys.sorted()
        var text: String = ""
        for case .group(let part) in found.map(\.audience) { text += part }
        guard let bytes = Base32.decode(text), bytes.count <= ReportedIssue.byteCountMax,
            let issues = try? Self.decode(bytes), issues.entries == found
        else { return }
        for scope in found { counts[scope] = nil }
        self = issues
    }

    private static func decode(_ bytes: [UInt8]) throws(WireError) -> [ReportedIssue] {
        var reader = WireReader(bytes)
        var issues: [ReportedIssue] = []
        while reader.left > 0 {
            let code: String = try reader.name("code")
            let subject = String(decoding: try reader.short(), as: UTF8.self)
            guard subject.isEmpty || Name.isValid(subject) else { throw .invalid("subject") }
            let details: [UInt8] = try reader.medium("details", limit: bytes.count)
            issues.append(ReportedIssue(code: code, subject: subject, details: details))
        }
        return issues
    }
}
