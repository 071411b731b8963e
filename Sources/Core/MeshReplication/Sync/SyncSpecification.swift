// SPDX-License-Identifier: Apache-2.0

/// Limits that peers must agree on. Changing one breaks the protocol; see `SyncProtocol`.
package enum SyncSpecification {
    /// The size of the hashes in `SyncPart.summary` and `SyncPart.inSync`.
    package static let summaryBytes = 16
    package static let scopesMax = 4096
    /// The maximum number of authors, subtrees or leaves in one part of a message.
    package static let entriesMax = 1 << 16
    package static let partsMax = 1 << 13
    package static let turnBytesMax = 512 * 1024
    /// The size limit of a `CommitsMessage`. Any single commit fits, so none has to be split.
    package static let commitsBytesMax = (1 << 20) - 64
    /// A receiver returns flow-control credit once it has processed this many bytes. Every window
    /// is larger, so withheld credit never stalls a sender.
    package static let creditWithheldMax = 16 << 10
    package static let commitsMax = 1024
    /// The maximum number of entries in a message's `AuthorTable`.
    package static let authorsMax = 1 << 15
    /// The size limit of a message's records after their author indices are expanded.
    package static let expandedBytesMax = 2 << 20
}

/// Local limits of anti-entropy, which affect only its speed and need not match the peer's.
package enum SyncTuning {
    /// The size at which a message is full. The next round finds the remaining differences.
    package static let replyBytesMax = 256 * 1024
    /// A `CommitsMessage` is sent once it has this many bytes of records.
    package static let commitsBytes = 128 * 1024
    /// How many streams one message may start. The next round finds the remaining differences.
    package static let streamsMax = 16_384
    /// A session is abandoned after this many messages.
    package static let messagesPerRoundMax = 32
}
