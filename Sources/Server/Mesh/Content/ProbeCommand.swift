// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshContent
internal import MeshProcess

/// Runs the operator's health check of a newly activated release. Exit code 0 means that it passed.
enum ProbeCommand {
    /// Blocks until the command ends, or for 20 s.
    ///
    /// - Parameter origin: where this host reaches `/content`; nil if no TCP port serves it.
    static func run(
        _ command: String, on number: ReleaseNumber, of channel: String, origin: String?
    ) -> (outcome: ProbeOutcome, error: String?) {
        var environment: [String: String] = ProcessInfo.processInfo.environment
        environment["MESH_CHANNEL"] = channel
        environment["MESH_RELEASE"] = "\(number)"
        environment["MESH_CHANNEL_URL"] = origin.map { "\($0)/content/\(channel)/" }
        do {
            let result = try TimedCommand(
                ["/bin/sh", "-c", command], seconds: 20, environment: environment, captured: [2])
            if result.code == 0 { return (.passed, nil) }
            let error: String = result.output.isEmpty ? result.failure : result.output
            // `timeout` exits with 125 if it could not fork.
            return (result.code == 125 ? .notRun : .failed, error)
        } catch { return (.notRun, "\(error)") }
    }
}
