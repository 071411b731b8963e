// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto
package import MeshReplication
package import MeshRules
package import MeshTrust

/// Where records are kept: the port between the rules and a database.
///
/// Facts for a whole job go out in one trip and changes for a whole transaction come in, so a
/// database on the network is an adapter and not a rewrite. An adapter judges nothing.
/// `SQLiteRecords` is what servers run; the tests compare it with one that is a few dictionaries.
///
/// `perform` answers later. The other calls wait for the database, so tasks make them on `readers`
/// and lanes on their own threads. Debug builds check that the engine's thread does not read.
package protocol RecordStore: Sendable {
    /// Tells of every commit that changed something, whoever made it.
    var notifier: CommitNotifier { get }

    /// The threads on which tasks wait for this database.
    var readers: Readers { get }

    /// Takes the right to write; whoever had it before has it no more.
    ///
    /// - Parameter start: judges what the last process left, and says how this one goes on.
    func lease(_ start: @escaping @Sendable (StoredStart?) -> StartDecision) throws -> WriterLease

    /// Does what a transaction of the rules asks, in one transaction of the database.
    ///
    /// - Parameter done: hears once the changes are durable, or that nothing has changed.
    func perform(
        _ transaction: RecordTransaction, under lease: WriterLease,
        done: @escaping @Sendable (Result<Committed, StoreError>) -> Void)

    /// Reads one consistent state; never waits for a writer.
    func read<T>(_ body: (any RecordSnapshot) throws -> T) throws -> T

    /// Reads one state with digests that are up to date.
    func consult<T>(_ body: (any RecordIndex) throws -> T) throws -> T

    /// Keeps a certificate that was verified.
    func keep(_ certificate: Certificate) throws

    /// Does what a transaction has left for later, once those who waited for it are answered.
    func catchUp() throws

    /// Ends, in good order.
    func close()
}

extension RecordStore {
    /// Leaves nothing for later.
    package func catchUp() {}
}

/// Upkeep of a record store that owns its database files. A database server does this itself.
package protocol PageMaintenance: Sendable {
    /// Looks whether what the store derives from its records agrees with the commits that a scrub
    /// walks next, and makes anew what does not.
    ///
    /// - Returns: what only a peer can mend, and whether anything was made anew.
    func inspect(
        after cursor: ScrubCursor, limit: Int
    ) throws -> (damage: Set<Damage>, isMended: Bool)

    /// Forgets pages that were read and are not in use; nobody waits for it.
    func forgetPages()

    /// How many pages of its files were met that are not what was written there.
    var rottenPageCount: Int { get }

    /// The calls to its files.
    var diskCalls: DiskCalls { get }
}

/// The right to write, until another takes it.
package struct WriterLease: Hashable, Sendable {
    /// Counts who had it.
    package let number: UInt64
    /// How this process goes on.
    package let start: StartDecision
    /// Where the feed stands.
    package let feed: FeedPosition

    /// Names a lease.
    package init(number: UInt64, start: StartDecision, feed: FeedPosition) {
        self.number = number
        self.start = start
        self.feed = feed
    }
}

/// A transaction that is durable.
package struct Committed: Sendable {
    /// What the rules say of it.
    package let conclusion: Conclusion
    /// The end of the feed after it.
    package let feed: FeedPosition
    /// Whether it changed anything.
    package let hasChanged: Bool
    /// What was found rotten on the way.
    package let damage: Set<Damage>

    /// Describes a transaction.
    package init(
        conclusion: Conclusion, feed: FeedPosition, hasChanged: Bool, damage: Set<Damage>
    ) {
        self.conclusion = conclusion
        self.feed = feed
        self.hasChanged = hasChanged
        self.damage = damage
    }
}

/// One entry of the feed.
package enum FeedEntry: Sendable {
    /// A record came to live.
    case came(Scope, HeldVersion, at: FeedPosition)
    /// Records of a key went and nothing came: by a cut, a fork or damage.
    case went(KeyName, at: FeedPosition)

    /// Where the feed tells of it.
    package var position: FeedPosition {
        switch self {
        case .came(_, _, let position), .went(_, let position): position
        }
    }
}

/// One consistent state of a store. Whatever has rotted is left out, and noted in `damage`.
package protocol RecordSnapshot: RecordIndex {
    /// The mesh whose records they are.
    var mesh: MeshID { get }

    /// What was read of the lists of revoked nodes' commits.
    var inventories: InventoryCache { get }

    /// Answers what the rules ask.
    func facts(_ needs: Needs) throws -> Facts

    /// The live versions of a key, each with where the feed told of it.
    func versions(of key: KeyName) throws -> [(held: HeldVersion, position: FeedPosition)]

    /// Keys of a scope that have live versions and sort before `end`, in descending order.
    func keys(in scope: Scope, before end: [UInt8], limit: Int) throws -> [[UInt8]]

    /// Keys of a scope that have live versions, in their order, from one on.
    func keys(in scope: Scope, from start: [UInt8], including: Bool, limit: Int) throws -> [[UInt8]]

    /// The same keys, each with what `versions` says of it.
    func states(
        in scope: Scope, from start: [UInt8], including: Bool, limit: Int
    ) throws -> [(key: [UInt8], versions: [(held: HeldVersion, position: FeedPosition)])]

    /// Like `states`, but may leave out keys whose live records are all tombstones.
    func statesSkippingTombstones(
        in scope: Scope, from start: [UInt8], including: Bool, limit: Int
    ) throws -> [(key: [UInt8], versions: [(held: HeldVersion, position: FeedPosition)])]

    /// Keys of a scope in which several records live, in their order, after one.
    ///
    /// - Parameter limit: of keys to look at, whatever lives in them.
    /// - Returns: the keys, and after which to go on; nil where there are no more.
    func contested(
        in scope: Scope, after start: [UInt8], limit: Int
    ) throws -> (keys: [[UInt8]], next: [UInt8]?)

    /// The ends of a scope's logs, without what their lives inherited: those first that were the
    /// last to be seen here. Seals and spent logs are left out.
    func heads(in scope: Scope, limit: Int) throws -> [(log: LogName, head: LogHead)]

    /// The head of one log, without what its life inherited.
    func head(of log: LogName) throws -> LogHead

    /// The live records of a log after a sequence number, ascending.
    func liveRecords(
        of log: LogName, after sequence: UInt64, limit: Int
    ) throws -> [(held: HeldVersion, position: FeedPosition)]

    /// How far the seals of a scope list each log.
    func sealedLogs(in scope: Scope) throws -> [Author: UInt64]

    /// Where the feed first tells of what lives in a log past a place.
    ///
    /// - Parameter limit: of records to look at.
    /// - Returns: the position, nil where nothing lives there, and how many records were looked at.
    func firstTold(
        of log: LogName, after sequence: UInt64, limit: Int
    ) throws -> (position: FeedPosition?, count: Int)

    /// Entries of the feed after a position, in order. A page may end early once it has
    /// `StoreLimits.pageBytes` of values, so only an empty one marks the end.
    func feed(after position: FeedPosition, limit: Int) throws -> [FeedEntry]

    /// Where whoever follows with a cursor of an epoch goes on; nil for an epoch that is not of
    /// this store, for a position past the epoch's end, and for one at which nothing stands: what
    /// was told there is lost.
    func resume(_ position: FeedPosition, of epoch: [UInt8]) throws -> FeedPosition?

    /// Commits of a log that end after a sequence, ascending, without rows and without those that
    /// have rotted.
    ///
    /// - Returns: the commits, and after which sequence there may be more; nil where they are the
    ///   last.
    func commits(
        of log: LogName, after sequence: UInt64, limit: Int
    ) throws -> (commits: [HeldCommit], next: UInt64?)

    /// The commit that holds a place, without rows.
    func commit(of log: LogName, holding sequence: UInt64) throws -> HeldCommit?

    /// Records of a range of a log, ascending.
    func rows(of log: LogName, in range: ClosedRange<UInt64>) throws -> [StoredRow]

    /// Where a log ends, and the header that proves it.
    func end(
        of log: LogName
    ) throws -> (frontier: UInt64, header: CommitHeader, signature: Signature)?

    /// Commits in the order in which a scrub walks them, after a cursor, without rows and without
    /// those that have rotted.
    ///
    /// - Returns: the commits, and where to go on; nil where all were walked.
    func commits(
        afterScrub cursor: ScrubCursor, limit: Int
    ) throws -> (commits: [HeldCommit], next: ScrubCursor?)

    /// How many records of each scope are known, those that were superseded among them: the ends of
    /// its logs together, also of those that only seals list.
    func knownCounts() throws -> [Scope: UInt64]

    /// How many records live in a scope, deletions among them.
    func liveCount(in scope: Scope) throws -> Int

    /// How many places wait to be fetched again; in all scopes if none is named.
    func holeCount(in scope: Scope?) throws -> Int

    /// Logs of which headers are kept as evidence, of one scope or of all.
    func logsWithEvidence(in scope: Scope?) throws -> [LogName]

    /// Headers that show how far a log was written, or that it was written twice.
    func evidence(of log: LogName) throws -> [(header: CommitHeader, signature: Signature)]

    /// Nodes for which commits that lost their place are kept.
    func nodesWithLosers() throws -> [NodeID]

    /// Commits of a node that lost their place, which are kept for it, in the order in which they
    /// came; nothing in the place of one that has rotted.
    ///
    /// - Parameter number: that of the last that was read; 0 for none.
    func losers(
        of node: NodeID, after number: UInt64, limit: Int
    ) throws -> [(number: UInt64, message: CommitsMessage?)]

    /// Every certificate.
    func certificates() throws -> [Certificate]

    /// Every revocation that was ever taken and counts.
    func revocations() throws -> [Revocation]

    /// The nodes whose every certificate is by a key that the mesh has retired.
    func retired() throws -> [NodeID]

    /// The certificates by keys that the mesh has retired.
    func retiredCertificates() throws -> [Certificate]

    /// The value that `Change.mark` stored under a name.
    func mark(_ name: String) throws -> [UInt8]?

    /// The position of the last of the oldest `limit` notices up to a position, if any.
    func lastNotice(through position: FeedPosition, limit: Int) throws -> FeedPosition?

    /// Bytes that the store takes.
    func byteCount() throws -> Int

    /// What was found rotten so far.
    var damage: Set<Damage> { get }
}

/// How far a scrub has come, in the store's own numbers.
package struct ScrubCursor: Hashable, Sendable {
    /// Opaque; zeros at the beginning.
    package let numbers: [UInt64]

    /// Before the first commit.
    package static let beginning = ScrubCursor(numbers: [0, 0, 0])

    /// Names a cursor.
    package init(numbers: [UInt64]) { self.numbers = numbers }
}
