// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCrypto

/// Runs the named benchmark, and prints its results as one JSON object on the last line.
@main
struct Main {
    static func main() async throws {
        try Sodium.start()
        let arguments = CommandLine.arguments.dropFirst()
        let figures: [String: Any]
        switch arguments.first {
        case "reconcile": figures = try await ReconcileBench.run()
        case "logs": figures = try await LogsBench.run()
        case "restarts": figures = try await RestartBench.run()
        case "write": figures = try await WriteBench.run()
        case "apply": figures = try await ApplyBench.run()
        case "start": figures = try await StartBench.run(program: arguments.dropFirst().first ?? "")
        case "chunk": figures = try ChunkBench.run()
        case "idle": figures = try StartBench.idle(program: arguments.dropFirst().first ?? "")
        case "fleet": figures = try await FleetBench.run(program: arguments.dropFirst().first ?? "")
        case "crowd":
            let words = Array(arguments.dropFirst())
            guard (4...5).contains(words.count), let count = Int(words[3]) else { exit(64) }
            let name = words.count == 5 ? words[4] : "crowd"
            let crowd = try Crowd(data: words[0], keys: words[1], port: words[2], name: name)
            return try await crowd.run(count)
        case "enrol":
            let words = Array(arguments.dropFirst())
            guard words.count == 3, let count = Int(words[2]), count > 0 else { exit(64) }
            return try await EnrolledFleet(data: words[0], keys: words[1]).fill(sites: count)
        default:
            FileHandle.standardError.write(
                Data(
                    "bench reconcile|logs|restarts|write|apply|start|idle|fleet|chunk|crowd|enrol\n"
                        .utf8))
            exit(64)
        }
        let data = try JSONSerialization.data(withJSONObject: figures, options: .sortedKeys)
        print(String(decoding: data, as: UTF8.self))
    }
}
