// SPDX-License-Identifier: Apache-2.0

/// A coverage point: an event that a scenario can require, to prove that it tests what it should.
///
/// The raw values appear in scenario files and in the output of `meshsim`.
package enum CoverageMark: String, CaseIterable, Sendable {
    /// A link broke because its packets were lost.
    case linkLost = "link-lost"
    /// A link was closed because its bytes were corrupted in transit.
    case bytesChanged = "bytes-changed"
    case gatewayMoved = "gateway-moved"
    /// A site linked with the centre through another site.
    case carried
    /// A member was declared unreachable, and came back.
    case memberBack = "member-back"
    /// A process died between a commit and its acknowledgement.
    case diedUnacknowledged = "died-unacknowledged"
    /// The power failed again while a process recovered its database.
    case diedRecovering = "died-recovering"
    case writesLost = "writes-lost"
    /// A power cut left a write half done.
    case writesTorn = "writes-torn"
    /// A process started a new writer generation, which has its own logs.
    case lifeNew = "life-new"
    /// A machine was restored from a memory snapshot, and its clock jumped detectably.
    case clockSkipped = "clock-skipped"
    /// Requests of several clients shared one transaction.
    case groupCommit = "group-commit"
    /// A server wrote a summary of a chain of its writer generations.
    case sealed
    /// A server deleted a log that such a summary covers.
    case logForgotten = "log-forgotten"
    /// A process continued the writer generation of its predecessor.
    case lifeKept = "life-kept"
    /// A node had to catch up after its database was lost or rolled back.
    case refilled
    /// Two nodes wrote one key concurrently.
    case siblings
    /// An anti-entropy round found differences.
    case compared
    case clockWrong = "clock-wrong"
    /// A server with a wrong clock took its timestamps from its peers' clocks.
    case clockCorrected = "clock-corrected"
    /// A node was offline for years.
    case yearsAway = "years-away"
    /// Records past a revocation cutoff were removed.
    case recordsRevoked = "records-revoked"
    /// The values that such records had superseded became visible again.
    case recordsRestored = "records-restored"
    /// A site accepted a write during a network partition.
    case wroteWhileCut = "wrote-while-cut"
    /// Two machines with one identity used the same sequence numbers.
    case forked
    /// An author rewrote the records on the losing branch of a fork.
    case rewritten
    /// An author signed a commit again after its only copy was corrupted.
    case signedAgain = "signed-again"
    /// A host was enrolled again under another name.
    case renamed
    /// A new host was enrolled under an existing name.
    case replaced
    /// A server left the mesh after handing over all its data.
    case left
    /// A server could not leave, because no peer held all its data.
    case stayed
    /// A disk was full, and writes were refused.
    case diskFull = "disk-full"
    /// A write to a disk failed, and the process ended.
    case diskFailed = "disk-failed"
    /// A disk lost writes that it had reported as synced.
    case diskLied = "disk-lied"
    /// A corrupt row was detected and removed.
    case rotFound = "rot-found"
    /// A corrupt database was rebuilt from its verifiable rows.
    case rebuilt
    /// A Byzantine server sent a forged message.
    case lied
    /// A revoked server's key signed a new record at a sequence number before its cutoff.
    case backdated
    /// Records waited for their causal dependencies.
    case logWaited = "log-waited"
    /// A namespace was given two conflicting definitions.
    case defined
    /// A client retried a request that had already been applied.
    case retried
    /// A client retried a request at another server of the site.
    case retriedElsewhere = "retried-elsewhere"
    /// That server applied the write a second time.
    case takenTwice = "taken-twice"
    /// A request reached a server after its client had retried it elsewhere.
    case delayed
    /// A server corrected a write that had been applied twice.
    case retryReconciled = "retry-reconciled"
    /// A replica acknowledged another server's writes.
    case held
    /// A consumer resumed the change feed at another server.
    case wandered
    /// A write reached the requested number of replicas.
    case acknowledged
    /// A write reached fewer replicas than requested.
    case acknowledgedLess = "acknowledged-less"
    /// A poll found that a request had reached its level after a 202.
    case pollResolved = "poll-resolved"
    /// A fault kept the audit from judging a server that a response had named.
    case replicaExempt = "replica-exempt"
    /// A client saved a value, or some fields of an object, unchanged.
    case resaved
    /// A server discarded superseded records, because they exceeded their quota.
    case trimmed
    /// A server transferred part of its share of a bounded counter to a neighbour.
    case rightsGiven = "rights-given"
    /// A decrement was refused at a counter's lower bound.
    case soldOut = "sold-out"
    /// A sales receipt was assigned a serial number.
    case numbered
    /// A server deleted a key whose time to live had passed.
    case expired
    /// A delayed attempt was blocked because its retry had already been refused.
    case fenced
    /// A feed consumer had to resync from a full listing.
    case feedAnew = "feed-anew"
    /// A feed consumer resumed from its cursor after a server restart.
    case feedResumed = "feed-resumed"
    /// A request of several writes was acknowledged.
    case batch
    /// A conditional write succeeded.
    case conditionHeld = "condition-held"
    case conditionFailed = "condition-failed"
    case diskSlow = "disk-slow"
    /// A server noticed that its disk hangs.
    case diskStalled = "disk-stalled"
    /// Limited bandwidth delayed a segment between two sites.
    case linkSlow = "link-slow"
    /// A clone acknowledged a write while the original server was running.
    case copyWrote = "copy-wrote"
    /// A scrub completed a full pass.
    case scrubbed
    /// A write-ahead log was corrupted.
    case rotInLog = "rot-in-log"
    /// The file of local metadata was corrupted.
    case rotInNotes = "rot-in-notes"
    /// A write replaced values of more than 200 servers.
    case manyWriters = "many-writers"
    /// A bundle brought new records.
    case bundleStored = "bundle-stored"
    /// A bundle came late or twice, and brought nothing.
    case bundleKnown = "bundle-known"
    /// An import reported records that it could not store.
    case bundleIncomplete = "bundle-incomplete"
    /// A server noticed that a bundle was truncated or altered.
    case bundleDamaged = "bundle-damaged"
    /// A server refused a bundle's writer or addressee.
    case bundleRefused = "bundle-refused"
}
