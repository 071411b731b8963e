// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshAPI
internal import MeshBasics
package import MeshContent
internal import MeshContentStore
package import MeshCore
internal import MeshIdentity
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust
internal import Synchronization

/// Publishes and serves content: signed releases of files, which are rolled out on named channels.
///
/// Everything asynchronous runs on the content queue, and does not block the caller.
package struct ContentService: Sendable {
    /// The most bytes of chunks in one upload or download request.
    package static let transferBytesMax = 8 << 20

    let queue: ContentQueue

    /// Tells probes where this host reaches `/content`.
    package func setProbeOrigin(_ origin: String?) { queue.probeOrigin.withLock { $0 = origin } }

    /// Whether a request's path is in a channel whose probe command is running.
    package func isProbing(_ path: String) -> Bool {
        queue.runningProbes.withLock { probes in
            probes.contains { $0.value > 0 && path.hasPrefix("/content/\($0.key)/") }
        }
    }

    // MARK: Reading

    /// The release that each channel serves now. Does no I/O.
    package var served: [String: ServedChannel] { queue.served }

    /// Returns a test of whether `served` is still unchanged. Call this before reading `served`.
    package func watchServed() -> @Sendable () -> Bool {
        { [validity = queue.servedValidity] in validity.isValid }
    }

    /// Opens a served file. If it is missing or has the wrong size, this starts its repair.
    package func open(_ file: ServedRelease.File) throws(ServedFileError) -> VerifiedFile {
        try VerifiedFile(file, queue: queue)
    }

    package func overview() async throws -> ContentOverview {
        let store = queue.store
        return try await queue.run { worker in
            var servers: [NodeID: RolloutMember] = [:]
            for certificate in try store.certificates.latest() {
                servers[certificate.node] = RolloutMember(
                    store.fleetConfig.state.withCurrentGroups(certificate))
            }
            let time = worker.time
            let wallNow = queue.clock.wallMilliseconds
            var age: Duration?
            let records: ContentRecordReader = queue.records.withLock { $0 }
            if let (stamp, readAt) = records.heartbeat {
                // The writer's clock may be ahead, so the age is at least the time since the
                // heartbeat arrived. The age by its timestamp is capped at ten years.
                let stampAge = min(wallNow - min(wallNow, stamp.milliseconds), 315_360_000_000)
                age = max(time.monotonic.since(readAt), Duration.milliseconds(stampAge))
            }
            let names: [String] = worker.rollout.channels.keys.sorted()
            return ContentOverview(
                channels: names.compactMap { ChannelReport($0, worker, records: records) },
                own: RolloutMember(store.fleetConfig.certificate),
                servers: servers, localTime: time.local, wallMilliseconds: wallNow,
                isWithinHours: worker.isWithinHours(time.local),
                heartbeatAge: age)
        }
    }

    package func latest(_ channel: String) async throws -> SignedRelease? {
        try await queue.run { $0.rollout.channels[channel]?.catalog.latest }
    }

    package func release(
        _ number: ReleaseNumber, of channel: String
    ) async throws -> SignedRelease? {
        try await queue.run { $0.rollout.channels[channel]?.catalog[number] }
    }

    package func manifest(_ manifest: Digest) async throws -> [UInt8]? {
        try await queue.run {
            isWithdrawn(manifest, $0) ? nil : $0.contentStore.manifestBytes(manifest)
        }
    }

    /// The files of a release that is stored or being downloaded.
    package func files(_ number: ReleaseNumber, of channel: String) async throws -> [Manifest.File]
    {
        try await queue.run { worker -> [Manifest.File] in
            guard let release = worker.rollout.channels[channel]?.catalog[number]?.release,
                !isWithdrawn(release.manifest, worker)
            else {
                throw MeshError(
                    .unknownContent, "this server has no release \(number) of '\(channel)'")
            }
            guard let layout = worker.contentStore.layout(release.manifest) else {
                throw MeshError(
                    .unknownContent,
                    "this server has removed the files of release \(number), or has not downloaded them"
                )
            }
            return layout.manifest.files
        }
    }

    /// Stored chunks, concatenated; nil if one is missing or they exceed `transferBytesMax`.
    package func chunks(_ manifest: Digest, _ indexes: [Range<Int>]) async throws -> [UInt8]? {
        try await queue.run { worker -> [UInt8]? in
            guard !isWithdrawn(manifest, worker), let layout = worker.contentStore.layout(manifest)
            else { return nil }
            var bytes: [UInt8] = []
            for index in indexes.joined() {
                guard layout.chunks.indices.contains(index), bytes.count < Self.transferBytesMax,
                    let chunk = worker.contentStore.read(manifest, index)
                else { return nil }
                bytes += chunk
            }
            return bytes
        }
    }

    /// Whether files were published to a group that this server's site has left.
    private func isWithdrawn(_ manifest: Digest, _ worker: ContentWorker) -> Bool {
        guard let release = worker.rollout.release(with: manifest) else { return false }
        return queue.store.fleetConfig.isWithdrawn(SignedRelease.scope(for: release.audience))
    }

    /// Checks every chunk that a channel serves, and starts repairing the corrupt ones.
    package func verify(_ channel: String) async throws -> (chunks: Int, damaged: Int) {
        try await queue.run { worker -> (chunks: Int, damaged: Int) in
            guard let manifest = worker.rollout.channels[channel]?.activeManifest,
                let layout = worker.contentStore.layout(manifest)
            else {
                throw MeshError(.unknownContent, "this server serves no release of '\(channel)'")
            }
            let (unreadableChunk, corrupt) = worker.contentStore.scrub(
                manifest, from: 0, budget: .max)
            let mismatched =
                TreeRepair(manifest, on: worker.contentStore)?.filesWithWrongMetadata ?? []
            worker.repair(manifest)
            guard unreadableChunk == nil else {
                throw StoreError.unusable(
                    "could not open the files: the server is short of file descriptors or memory; try again"
                )
            }
            return (layout.chunks.count, max(corrupt.count, mismatched.count))
        }
    }

    /// Removes the releases of a channel that are not needed, whatever `content.keep` allows.
    ///
    /// - Returns: those releases, oldest first, with the bytes that each frees.
    package func prune(
        _ channel: String, isDryRun: Bool
    ) async throws -> [(release: Release, freedBytes: UInt64)] {
        try await queue.run { worker -> [(release: Release, freedBytes: UInt64)] in
            guard worker.rollout.channels[channel] != nil else {
                throw MeshError(.unknownContent, "there is no channel '\(channel)'")
            }
            let releases = worker.rollout.evictable(at: worker.time).filter {
                $0.channel == channel
            }
            let freed = ContentSpace(worker.contentStore).freed(
                byRemoving: releases.map(\.manifest))
            if !isDryRun {
                let folders: [String] = releases.compactMap {
                    worker.contentStore.folder($0.manifest)
                }
                worker.evict(releases)
                for folder in folders where FileManager.default.fileExists(atPath: folder) {
                    throw StoreError.unusable("could not remove \(folder); check the disk")
                }
            }
            return zip(releases, freed).map { (release: $0, freedBytes: $1) }
        }
    }

    // MARK: Publishing

    /// Starts an upload: verifies the signed release, makes room, and reuses the chunks on disk.
    ///
    /// - Returns: the indexes of the chunks that the publisher must send.
    package func beginPublication(
        _ encoded: [UInt8], manifest bytes: [UInt8], from sender: String
    ) async throws -> [Range<Int>] {
        try await queue.run { worker -> [Range<Int>] in
            let signed = try verified(encoded, from: sender)
            try check(manifest: bytes, of: signed.release, from: sender)
            try Self.checkNumber(signed, worker)
            do throws(StoreError) {
                return try worker.beginUpload(signed.release, manifest: bytes)
            } catch {
                throw MeshError(.diskFull, "\(error)")
            }
        }
    }

    /// Stores uploaded chunks, which are concatenated in the order of their indexes.
    package func insert(
        _ manifest: Digest, _ indexes: [Range<Int>], bytes: [UInt8], from sender: String
    ) async throws {
        try await queue.run { worker in
            var contentStore = worker.contentStore
            guard let layout = contentStore.layout(manifest) else {
                throw MeshError(
                    .unknownContent, "no upload of this manifest is in progress; start again")
            }
            var rest = bytes[...]
            for index in indexes.joined() {
                guard layout.chunks.indices.contains(index) else {
                    throw MeshError(.releaseRefused, "the manifest has no chunk \(index)")
                }
                let size = Int(layout.chunks[index].byteCount)
                guard size <= rest.count else {
                    throw MeshError(.releaseRefused, "the request body ends inside chunk \(index)")
                }
                let chunk = Array(rest.prefix(size))
                switch worker.exchange.insert(manifest, index, bytes: chunk, store: &contentStore) {
                case .stored: break
                case .corrupt(let cause): throw reject(cause, from: sender)
                case .unwritable:
                    let isFull: Bool = SystemError.meansNoSpace(contentStore.writeError)
                    let name: String = layout.describe(chunk: index)
                    let failure = MeshError(
                        isFull ? .diskFull : .releaseRefused,
                        "could not write \(name); check the server's disk and its free space")
                    queue.store.report(operation: "store an uploaded chunk", error: failure)
                    throw failure
                case .unexpected:
                    throw MeshError(.releaseRefused, "the upload was interrupted; start again")
                }
                rest = rest.dropFirst(size)
            }
        }
    }

    /// Publishes a release whose files have all been uploaded.
    package func commitPublication(_ encoded: [UInt8], from sender: String) async throws
        -> ReleaseNumber
    {
        let (signed, isKnown) = try await queue.run { worker -> (SignedRelease, Bool) in
            let signed = try verified(encoded, from: sender)
            let release = signed.release
            try Self.checkNumber(signed, worker)
            guard worker.contentStore.isComplete(release.manifest) else {
                let missing = worker.exchange.missing(release.manifest)
                let count: Int = missing.reduce(0) { $0 + $1.count }
                throw MeshError(
                    .incomplete, "\(count) chunks have not been uploaded; publish again")
            }
            let known = worker.rollout.channels[release.channel]?.catalog[release.number]
            return (signed, known == signed)
        }
        if !isKnown { try await write(signed) }
        try await queue.run { $0.endUploads(through: signed.release) }
        return signed.release.number
    }

    /// Publishes the newest release's pre-signed rollback. Works offline and without signing keys.
    package func rollBack(_ channel: String) async throws -> Release {
        guard let latest = try await latest(channel) else {
            throw MeshError(.unknownContent, "there is no channel '\(channel)'")
        }
        guard let rollback = latest.rollback, rollback.isTrusted(under: queue.store.identity.root)
        else {
            throw MeshError(
                .releaseRefused,
                "release \(latest.release.number) has no pre-signed rollback; name a release and pass the publish keys with --keys"
            )
        }
        try await write(rollback)
        return rollback.release
    }

    private func reject(_ cause: String, from sender: String) -> MeshError {
        queue.rejections.record(cause, from: sender)
        return MeshError(.releaseRefused, cause)
    }

    private func verified(_ bytes: [UInt8], from sender: String) throws -> SignedRelease {
        let signed: SignedRelease
        do throws(ReleaseError) {
            signed = try SignedRelease(decoding: bytes, root: queue.store.identity.root)
        } catch {
            throw reject("the release is invalid: \(error)", from: sender)
        }
        guard signed.delegation.isTrusted else {
            throw MeshError(
                .releaseRefused,
                "the channel's publish keys were authorised by retired root keys; run 'meshctl content rotate' and publish again"
            )
        }
        guard signed.isTrusted(under: queue.store.identity.root) else {
            throw MeshError(
                .releaseRefused,
                "the publish keys of epoch \(signed.delegation.epoch) were retired; copy the channel's publish-* and charter-* files from the directory that rotated them"
            )
        }
        return signed
    }

    private func check(manifest bytes: [UInt8], of release: Release, from sender: String) throws {
        guard Manifest.id(ofManifest: bytes) == release.manifest,
            bytes.count == Int(release.manifestBytes)
        else { throw reject("the manifest does not match the signed release", from: sender) }
        let manifest: Manifest
        do throws(ReleaseError) { manifest = try Manifest(decoding: bytes) } catch {
            throw MeshError(.releaseRefused, "the manifest is invalid: \(error)")
        }
        guard manifest.channel == release.channel, manifest.byteCount == release.totalBytes,
            manifest.files.count == Int(release.files)
        else {
            throw MeshError(
                .releaseRefused,
                "the manifest's channel, size or file count does not match the signed release")
        }
    }

    /// Refuses an old number. A known release may be uploaded again, which is how imports work.
    private static func checkNumber(_ signed: SignedRelease, _ worker: ContentWorker) throws {
        let number = signed.release.number
        guard let catalog = worker.rollout.channels[signed.release.channel]?.catalog,
            let highest = catalog.releases.last?.number
        else { return }
        let isKnown: Bool = catalog[number] == signed
        if !isKnown, number <= highest { throw Self.notNewer(than: highest) }
    }

    private static func notNewer(than highest: ReleaseNumber) -> MeshError {
        MeshError(
            .notNewer,
            "this channel already has release \(highest); publish again to get a higher number")
    }

    private func write(_ signed: SignedRelease) async throws {
        let release = signed.release
        let scope = SignedRelease.scope(for: release.audience)
        guard queue.store.fleetConfig.certificate.allows(.read, scope) else {
            throw MeshError(
                .releaseRefused,
                "this server does not replicate \(scope); publish through a central server")
        }
        let write = Write(
            .put, try SignedRelease.key(release.channel, release.number),
            contentType: ContentSpecification.contentType, body: signed.encoded)
        do {
            try await queue.writer.write([write], in: scope)
        } catch StoreError.refused(.exists) {
            throw Self.notNewer(than: release.number)
        }
        // The caller's next request must see the release, whether or not the feed has shown it.
        try await queue.run { $0.submit(.records([.release(signed)])) }
    }
}
