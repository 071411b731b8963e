// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshBasics
internal import MeshContent
internal import MeshProcess

/// A site's own command that says by its exit code whether a release is well.
enum ProbeCommand {
    /// Runs a shell command to its end, for at most 20 s, and 5 s more where it does not heed that.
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
