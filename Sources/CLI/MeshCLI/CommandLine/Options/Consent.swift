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

    /// Prints the risks, if there are any, and throws unless the operator accepts them. A dry run
    /// only prints them. The input of a script is left alone, because it may be the command's data.
    static func require(_ risks: [String], isDryRun: Bool = false) throws {
        for risk in risks { Console.report("risk: \(risk)") }
        if risks.isEmpty || isDryRun || isGiven { return }
        guard Console.isInteractive else { throw refusal }
        try ask(for: "yes")
    }

    /// The same for a command that takes `--confirm`.
    ///
    /// - Parameter expected: the name to type, pipe in or give with `--confirm`.
    func require(_ risks: [String], naming expected: String) throws {
        for risk in risks { Console.report("risk: \(risk)") }
        if let name, name != expected {
            throw Failure("--confirm must be '\(expected)'; nothing was done")
        }
        if !risks.isEmpty, !isGiven { try Self.ask(for: expected) }
    }

    private static func ask(for expected: String) throws {
        StandardStream.errors.write("type '\(expected)' to go ahead: ".utf8)
        let response: String? = readLine()
        if response == nil { StandardStream.errors.write("\n".utf8) }
        if response?.stripped != expected { throw refusal }
    }

    private static var refusal: Failure {
        Failure("not confirmed; nothing was done (to accept the risk, add --yes)")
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
