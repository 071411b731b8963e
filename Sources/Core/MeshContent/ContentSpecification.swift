// SPDX-License-Identifier: Apache-2.0

/// Constants that publishers and servers must agree on; changing one breaks peers. See the articles
/// `ReleaseFormat` and `ContentProtocol`.
package enum ContentSpecification {
    /// The namespace whose records are signed releases.
    package static let namespace = "_content"
    /// The namespace in which servers report their rollout progress.
    package static let statusNamespace = "_status"
    /// The namespace in which the centre writes a heartbeat under the key `time`, from which a site
    /// learns how stale its data may be.
    package static let heartbeatNamespace = "_fresh"
    package static let contentType = "application/vnd.mesh.release"
    /// The limits of one release.
    package static let filesMax = 100_000
    package static let chunksMax = 4_000_000
    package static let manifestBytesMax = 160 << 20
    package static let pathBytesMax = 1024
    package static let componentBytesMax = 255
    package static let releaseBytesMax: UInt64 = 1 << 44
    /// The limit on the publisher's description of a release.
    package static let messageBytesMax = 1024
    /// The maximum number of stages in a rollout, and of sites named in one stage.
    package static let stagesMax = 8
    package static let stageSitesMax = 64
    package static let publishersMax = 16

    /// Only the last chunk of a file may be shorter.
    package static let chunkBytesMin = 16 << 10
    /// The target length of a chunk. Beyond it, `Chunker` accepts a boundary more readily.
    package static let chunkBytesNormal = 32 << 10
    package static let chunkBytesMax = 128 << 10
}

/// Transfer settings that may differ between servers. LAN peers belong to this server's site, and
/// WAN peers to other sites.
package struct ContentTuning: Sendable {
    /// The limit on the bytes in flight from one peer.
    package var windowMax: Int = 4 << 20
    /// The first and the lowest such limit for a WAN peer; see `RequestWindow`.
    package var wanWindowMin: Int = 64 << 10
    /// No chunk is added to a request that has reached this size.
    package var requestBytesMax: Int = 256 << 10
    package var requestChunksMax = 64
    /// The number of missing chunks among which the rarest is chosen.
    package var candidatesMax = 256
    /// How long to wait for a response before asking another peer.
    package var timeout = Duration.seconds(30)
    /// The timeout for a WAN peer, as long as its link stalls for no longer than `stallMax`.
    package var timeoutMax = Duration.seconds(1800)
    package var stallMax = Duration.seconds(60)
    /// How often newly received chunks are announced to peers.
    package var announceInterval = Duration.milliseconds(100)
    /// After this many corrupt responses for a release, the peer is no longer asked for it.
    package var corruptResponsesMax = 3
    /// How long to wait before asking a peer again for data that it did not have.
    package var retryDelay = Duration.seconds(10)
    /// The memory in which computed patches are kept for other sites.
    package var patchCacheBytes: Int = 32 << 20

    package init() {}
}
