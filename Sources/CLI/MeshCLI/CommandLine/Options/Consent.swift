// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshBasics
import MeshProcess
import Synchronization

/// The operator's consent to lose data, durability or access.
///
/// A risk is a sentence that says what would be lost. A command collects all its risks, and
/// requires consent once, before its first change. Whatever else it has to say is a warning.
struct Consent {
    private static let isAssumed: Atomic<Bool> = Atomic(false)

    /// The value of `--confirm`.
    fileprivate(set) var name: String?

    /// Whether `--yes` was given.
    static var isGiven: Bool { isAssumed.load(ordering: .relaxed) }

    var isGiven: Bool { name != nil || Self.isGiven }

    static func assume() { isAssumed.store(true, ordering: .relaxed) }

    /// Prints the risks, as a dry run does.
    static func show(_ risks: [String]) {
        for risk in risks { Console.report("risk: \(risk)") }
    }

    /// Prints the risks, if there are any, and throws unless the operator accepts them.
    static func require(_ risks: [String]) throws { try Consent().require(risks, naming: nil) }

    /// - Parameter expected: the name to type, pipe in or give with `--confirm`. Without one, a
    ///   terminal is asked for "yes", and the input of a script is left alone.
    func require(_ risks: [String], naming expected: String?) throws {
        Self.show(risks)
        if let name, let expected, name != expected {
            throw Failure("--confirm must be '\(expected)'; nothing was done")
        }
        if risks.isEmpty || isGiven { return }
        if Console.isInteractive {
            StandardStream.errors.write("type '\(expected ?? "yes")' to go ahead: ".utf8)
            if readLine()?.stripped == expected ?? "yes" { return }
        } else if let expected, readLine()?.stripped == expected {
            return
        }
        throw Failure("not confirmed; nothing was done (to accept the risk, add --yes)")
    }

    static let prompt: Consent = Consent()

    func require(_ expected: String, to action: String, allowsNoInput: Bool = false) throws {
        try require([action], naming: expected)
    }
}

extension Option where Value == Consent {
    /// Declares `--confirm`. The subject completes its help, as in "the server's name".
    init(repeating subject: String) {
        self.init(
            wrappedValue: Consent(), name: .customLong("confirm"),
            help: ArgumentHelp("Like --yes, but only if this is \(subject).", valueName: "name"),
            transform: { Consent(name: $0) })
    }
}
