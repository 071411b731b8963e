// SPDX-License-Identifier: Apache-2.0

import MeshSetup

/// Runs `meshd --check` before a reload, so that bad settings never stop a working server.
///
/// It needs its own process: the check opens the database files, and closing them here would
/// release the locks that SQLite holds on them.
enum ReloadCheck {
    static func run(_ source: SettingsSource) async throws {
        let (lines, continuation) = AsyncThrowingStream.makeStream(
            of: String.self, bufferingPolicy: .bufferingNewest(16))
        _ = try ChildProcess(
            arguments: ["--check"], settings: source, line: { continuation.yield($0) },
            exited: { continuation.finish(throwing: $0 ? nil : SetupError("meshd --check failed")) }
        )
        var output: [String] = []
        do {
            for try await line in lines { output.append(line) }
        } catch {
            throw output.isEmpty ? error : SetupError(output.joined(separator: " "))
        }
        try Task.checkCancellation()
    }
}
