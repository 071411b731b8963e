// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshAPI
import MeshHealth
import Testing

@testable import Mesh

/// Servers report health issues as a code with parameters, and `HealthText` words them for
/// operators. The subject `s1/a` is the server `a` at the site `s1`.
@Suite struct `The text of a health issue` {
    @Test(arguments: [(10_800, "3 h ahead of"), (-10_799, "3 h behind"), (300, "5 min ahead of")])
    func `gives the size and direction of a clock error`(seconds: Int, phrase: String) {
        let issue = HealthIssue(.clockWrong, "s1/a", with: [.seconds: .number(Int64(seconds))])
        #expect(HealthText(issue).view.message == "the clock of s1/a is \(phrase) its peers")
    }

    @Test func `survives extreme numbers from another server`() {
        let issue = HealthIssue(
            .behind, "s1/a",
            with: [.count: .count(UInt64.max), .seconds: .number(.min), .rate: .number(1)])
        #expect(HealthText(issue).view.message.contains("\(Int64.max) records"))
    }

    @Test func `differs for every code, even without parameters`() {
        let messages = HealthIssue.Code.allCases.map {
            HealthText(HealthIssue($0, "s1/a")).view.message
        }
        #expect(Set(messages).count == messages.count)
    }

    @Test func `is documented for every code and parameter`() throws {
        let path = URL(filePath: #filePath).deletingLastPathComponent()
            .appending(path: "../../../Sources/Documentation/Reference/Issues.md")
        let manual = try String(contentsOf: path, encoding: .utf8)
        let names =
            HealthIssue.Code.allCases.map(\.rawValue)
            + HealthIssue.Parameter.allCases.map(\.rawValue)
        #expect(names.filter { !manual.contains("`\($0)`") } == [])
    }
}
