// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCrypto

/// Runs the named benchmark, and prints its results as one JSON object on the last line.
@main
struct Main {
    static func main() async throws {
        try Sodium.start()
        let arguments = CommandLine.arguments.dropFirst()
        let results: [String: Any]
        switch arguments.first {
        case "start": results = try await StartBench.run(program: arguments.dropFirst().first ?? "")
        case "idle": results = try StartBench.idle(program: arguments.dropFirst().first ?? "")
        case "fleet": results = try await FleetBench.run(program: arguments.dropFirst().first ?? "")
        case "crowd":
            let operands = Array(arguments.dropFirst())
            guard (4...5).contains(operands.count), let count = Int(operands[3]), count > 0 else {
                exit(64)
            }
            let name = operands.count == 5 ? operands[4] : "crowd"
            let crowd = try Crowd(
                data: operands[0], keys: operands[1], port: operands[2], name: name)
            return try await crowd.run(count)
        case "enrol":
            let operands = Array(arguments.dropFirst())
            guard operands.count == 3, let count = Int(operands[2]), count > 0 else { exit(64) }
            return try await EnrolledFleet(data: operands[0], keys: operands[1]).fill(sites: count)
        default:
            Measure.log("usage: meshbench start|idle|fleet|crowd|enrol")
            exit(64)
        }
        let data = try JSONSerialization.data(withJSONObject: results, options: .sortedKeys)
        print(String(decoding: data, as: UTF8.self))
    }
}
