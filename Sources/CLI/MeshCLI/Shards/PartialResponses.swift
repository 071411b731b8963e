// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient
import MeshCore
import Synchronization

/// Remembers that a response left out some shards, so that no command then exits with 0.
enum PartialResponses {
    private static let ranges: Mutex<String?> = Mutex(nil)

    static func note(missing: String) { ranges.withLock { $0 = missing } }

    /// Replaces "success" (0) and "not found" (4) with "degraded" (2) after a partial response.
    static func exitCode(replacing code: Int32) -> Int32 {
        guard code == 0 || code == 4, let missing = ranges.withLock({ $0 }) else { return code }
        Console.report(
            "the result leaves out the sites in \(missing) (run: meshctl partition list)")
        return 2
    }
}

extension NodeClient {
    /// A client for requests whose result the command can use even if it is partial.
    var acceptingPartial: NodeClient {
        var client: NodeClient = self
        client.onPartial = nil
        return client
    }

    /// A client for side requests, whose warnings do not concern the command's result.
    var quiet: NodeClient {
        var client: NodeClient = acceptingPartial
        client.onWarning = nil
        return client
    }

    func selecting(shard: String?) -> NodeClient {
        var client: NodeClient = self
        client.partition = shard
        return client
    }
}

/// The flag of a command that reads, and can be limited to one shard on purpose.
struct PartitionOption: ParsableArguments {
    @Option(help: "At a sharded centre, read only what this shard holds.")
    var partition: String?

    func validate() throws {
        if let partition, !Name.isValid(partition) {
            throw ValidationError("--partition must be the name of a shard, not '\(partition)'")
        }
    }

    func client(_ connection: Connection) throws -> NodeClient {
        try connection.client().selecting(shard: partition)
    }
}
