// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshClient
import MeshCore
import MeshTrust

/// A client for each partition of the centre, or the given one if there are none.
///
/// A merged response waits only seconds for each partition, and may omit one. These requests take
/// as long as their data needs, and fail if their partition does not respond.
struct PartitionClients {
    let all: [NodeClient]
    /// The client for what the connected server itself holds.
    let home: NodeClient
    let status: StatusView

    init(_ client: NodeClient) async throws {
        let status: StatusView = try await client.status()
        self.status = status
        guard status.role == "central", status.centre != nil else {
            (all, home) = ([client], client)
            return
        }
        let view: PartitionsView = try await client.partitions()
        if let range = view.uncovered.first {
            throw Failure("no partition covers the sites in \(range) (run: meshctl partition list)")
        }
        func selecting(_ partition: String) -> NodeClient {
            var client: NodeClient = client
            client.partition = partition
            return client
        }
        (all, home) = (view.partitions.map { selecting($0.partition) }, selecting(status.site))
    }

    /// The certificates that verify, including those of retired keys.
    func certificates(under root: RootDocument) async throws -> [Certificate] {
        var texts: Set<String> = []
        for client in all { texts.formUnion(try await client.allCertificates().certificates) }
        return texts.sorted().compactMap { Hex.decode($0) }
            .compactMap { try? Certificate(decoding: $0, root: root, mayLack: .goodKey) }
    }
}
