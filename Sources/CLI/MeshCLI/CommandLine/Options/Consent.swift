// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshBasics
import MeshProcess

/// The operator's consent to an irreversible action: a name, typed or given with `--confirm`.
struct Consent {
    fileprivate(set) var name: String?

    /// Always asks at the prompt.
    static let prompt: Consent = Consent()

    var isGiven: Bool { name != nil }

    /// - Parameter allowsNoInput: whether a script may proceed without answering.
    func require(_ expected: String, to action: String, allowsNoInput: Bool = false) throws {
        if let name {
            if name == expected { return }
            throw Failure("--confirm must be '\(expected)'; nothing was done")
        }
        StandardStream.errors.write("type '\(expected)' to \(action): ".utf8)
        let response: String? = readLine()
        if response == nil, allowsNoInput, !Console.isInteractive { return }
        if response?.stripped != expected { throw Failure("not confirmed; nothing was done") }
    }
}

extension Option where Value == Consent {
    /// Declares `--confirm`. The subject completes its help, as in "the server's name".
    init(repeating subject: String) {
        self.init(
            wrappedValue: .prompt, name: .customLong("confirm"),
            help: ArgumentHelp(
                "Confirm without a prompt by repeating \(subject).", valueName: "name"),
            transform: { Consent(name: $0) })
    }
}
