// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import MeshCore
internal import MeshDiscovery
internal import MeshIdentity
internal import MeshReplication
internal import MeshStore
internal import MeshTrust

/// Persists the result of an operator's change of groups or seeds: first the seed addresses, then
/// the receipt that tells the centre that this server has applied the change.
final class FleetRecorder: Sendable {
    private static let retryDelay = Duration.seconds(10)

    /// Only the latest result matters.
    private let results = AsyncStream.makeStream(
        of: (FleetReceipt, SeedSelection).self, bufferingPolicy: .bufferingNewest(1))

    private let writer: StoreWriter
    private let directory: DataDirectory
    private let logger: Logger

    init(writer: StoreWriter, directory: DataDirectory, logger: Logger) {
        (self.writer, self.directory, self.logger) = (writer, directory, logger)
    }

    func add(_ receipt: FleetReceipt, _ seeds: SeedSelection) {
        results.continuation.yield((receipt, seeds))
    }

    /// Runs until it is cancelled. Blocks on the disk.
    func run(on clock: any NodeClock) async {
        let fleet = writer.reader.fleetConfig
        for await (receipt, seeds) in results.stream where !receipt.isEmpty {
            while !Task.isCancelled {
                do {
                    try SeedFiles(directory)
                        .save(proven: seeds.proven, candidates: seeds.candidates)
                    guard let request = try fleet.request(recording: receipt) else { break }
                    _ = try await writer.write(request)
                    logger.log(
                        .fleetChanged, "Applied a change of groups or seeds",
                        metadata: [
                            "groups": "\(fleet.certificate.groups.joined(separator: ","))",
                            "seeds":
                                "\(seeds.active.sorted().map(\.description).joined(separator: ","))",
                        ])
                    break
                } catch {
                    logger.log(
                        .fleetNotSaved, "Cannot save a change of groups or seeds; retrying",
                        error: error)
                    try? await clock.sleep(for: Self.retryDelay)
                }
            }
        }
    }
}
