// SPDX-License-Identifier: Apache-2.0

internal import MeshReplication

/// Limits of the store; each has a counter or an error where it bites. Those of the rules are
/// `RuleLimits`.
package enum StoreLimits {
    /// Most jobs that share one transaction.
    static let jobsPerTransaction = 512
    /// Most jobs that wait for the writer; more are refused.
    static let jobsWaiting = 8192
    /// Certificates, names and families of logs kept in memory.
    package static let cached = 20_000
    /// Entries for the requests of this server's clients, and as many for its neighbours'. A write
    /// takes at most two.
    package static let idempotencyKeys = 250_000
    /// Sequences that one read for a peer looks up at most.
    static let dotsPerRead = 4096
    /// Headers that prove places of other logs, along with one read for a peer: as many as one
    /// record may name.
    static let evidencePerRead = Context.entriesMax
    /// Commits that one read for a peer looks at, at most.
    static let commitsPerRead = 256
    /// Commits that lost their place, which one read for their author looks at.
    static let losersPerRead = 16
    /// Records after which a step of the scrub ends, whatever commits it has read.
    package static let recordsPerScrub = 256
    /// Logs of one scope of which a follower can carry the places to another server.
    static let logsFollowed = 4096
    /// Logs that a checkpoint names where all are too many.
    static let logsNamed = 96
    /// Records of one log that are new to a follower from another server; one that lacks more lists
    /// anew.
    static let changesResumed = 10_000
    /// Keys that a list loads at a time, and so the most that it loads beyond its end.
    static let keysPerRead = 32
    /// Keys that one look for conflicts passes.
    static let keysPerLook = 20_000
    /// Keys with several records that it looks at closely: of fields and counters that is usual.
    static let statesPerLook = 500
    /// Bytes of values after which a page of changes with the states of its keys ends.
    package static let pageBytes = 1 << 20
    /// Changed leaves above which the digests are brought up to date in the background.
    package static let dirtyLeaves = 512
    /// Starts after which whoever has followed the feed since begins anew.
    package static let epochs = 1024
    /// Certificates that wait for room on the disk.
    static let certificatesUnkept = 256
    /// The names of notes of one kind that a backend may cache.
    package static let notesCached = 100_000
    /// Most notes that are read of one name's beginning.
    package static let notesOfOne = 64
    /// Servers of which it is kept what would stand, until they are revoked.
    static let plansKept = 64
}
