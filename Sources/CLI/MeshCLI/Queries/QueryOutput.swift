// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshAPI
import MeshClient

/// What the commands that read an index have in common.
enum QueryOutput {
    /// Repeats a request for as long as the server is building its index.
    static func whenIndexed<T>(_ request: () async throws -> T) async throws -> T {
        let start = ContinuousClock.now
        var isAnnounced = false
        while true {
            do { return try await request() } catch let problem as Problem
                where problem.code == ErrorCode.indexIncomplete.rawValue
                && start.duration(to: .now) < .seconds(600)
            {
                if !isAnnounced, Console.isErrorTerminal { Console.report("building the index") }
                isAnnounced = true
                try await Task.sleep(for: .milliseconds(200))
            }
        }
    }

    static func report(_ warnings: [QueryWarning]?) {
        for warning in warnings ?? [] { Console.warn(warning.message) }
    }

    static func report(notesIn response: [UInt8]) {
        struct Notes: Decodable {
            let warnings: [QueryWarning]?
            let cut: Bool?
        }
        let notes = try? JSONDecoder().decode(Notes.self, from: Data(response))
        report(notes?.warnings)
        if notes?.cut == true {
            Console.report("the result was truncated; use --csv to get all rows")
        }
    }
}

struct CSVOptions: ParsableArguments {
    @Flag(help: "Print all rows as CSV. Text that starts like a formula gets a leading apostrophe.")
    var csv = false
    @Flag(help: "With --csv, print all text unchanged. Do not open the result in a spreadsheet.")
    var raw = false

    func validate() throws {
        guard csv || !raw else { throw ValidationError("--raw needs --csv") }
    }

    func print(_ source: NodeClient.SQLSource, from client: NodeClient) async throws -> ExitCode {
        // A terminal gets whole lines, because its output is decoded and filtered.
        var pending: [UInt8] = []
        let warnings = try await QueryOutput.whenIndexed {
            try await client.csv(of: source, escapingFormulas: !raw) { bytes in
                pending += bytes
                guard let end = pending.lastIndex(of: UInt8(ascii: "\n")) else { return }
                Console.write(pending[...end])
                pending.removeSubrange(...end)
            }
        }
        QueryOutput.report(warnings)
        return .success
    }
}
