// SPDX-License-Identifier: Apache-2.0

import MeshBasics
import MeshProcess

/// Runs the host's programs for the installer.
enum HostCommand {
    private static let environment: [String: String] = [
        "PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL": "C", "DEBIAN_FRONTEND": "noninteractive",
        // The installer restarts the server itself, so neither postinst nor needrestart may.
        "HOLDFAST_INSTALLER": "1", "NEEDRESTART_SUSPEND": "1",
    ]

    /// Returns why the program failed, and logs its output then; nil if it succeeded.
    @discardableResult
    static func attempt(_ arguments: [String], seconds: Int = 600) throws -> String? {
        let result = try TimedCommand(
            arguments, seconds: seconds, environment: environment, captured: [1, 2])
        guard result.code != 0 else { return nil }
        let lines: [String] = result.output.split(whereSeparator: \.isNewline).map(\.stripped)
        for line in lines { Console.report(line) }
        // The last line of apt does not name a missing dependency.
        return "\(arguments[0]): \(lines.first { $0.contains("Depends: ") } ?? result.failure)"
    }

    static func run(_ arguments: [String]) throws {
        if let failure = try attempt(arguments) { throw Failure(failure) }
    }

    /// Returns the whole output of a query.
    static func output(_ arguments: [String]) throws -> String {
        let result = try Subprocess.run(["LC_ALL=C"] + arguments, input: [])
        guard result.code == 0 else {
            throw Failure(String(decoding: result.errors, as: UTF8.self).stripped)
        }
        return String(decoding: result.output, as: UTF8.self)
    }
}
