// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshBasics
internal import MeshContent
internal import MeshProcess

/// Runs the operator's health check of a newly activated release. Exit code 0 means that it passed.
enum ProbeCommand {
    /// Blocks until the command ends. It gets SIGTERM after 20 s, and SIGKILL 5 s later.
    static func run(_ command: String, environment: [String: String]) -> ProbeOutcome {
        let all = ProcessInfo.processInfo.environment.merging(environment) { $1 }
        let arguments = ["timeout", "-k", "5", "20", "/bin/sh", "-c", command]
        do {
            let null = try SystemFile("/dev/null", for: .update)
            let code: Int32 = try Subprocess(
                "/usr/bin/timeout", arguments: arguments, environment: all,
                streams: [0: null, 1: null, 2: null]
            ).wait()
            // `timeout` exits with 125 if it could not fork.
            return code == 0 ? .passed : code == 125 ? .notRun : .failed
        } catch { return .notRun }
    }
}
