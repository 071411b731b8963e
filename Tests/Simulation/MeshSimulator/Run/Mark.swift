// SPDX-License-Identifier: Apache-2.0

/// Something that a run must have reached to show anything; counted by name.
package enum Mark: String, CaseIterable, Sendable {
    /// A link broke because its packets were lost.
    case linkLost = "link-lost"
    /// Bytes of a link were changed on the way, and the link was closed for it.
    case bytesChanged = "bytes-changed"
    /// A site's gateway became another.
    case gatewayMoved = "gateway-moved"
    /// A member was taken for away, and came back.
    case memberBack = "member-back"
    /// A process died between a commit and its acknowledgement.
    case diedUnacknowledged = "died-unacknowledged"
    /// The power failed again while a process recovered its database.
    case diedRecovering = "died-recovering"
    /// A power cut lost writes that were not synced.
    case writesLost = "writes-lost"
    /// A power cut left a write half done.
    case writesTorn = "writes-torn"
    /// A process began a new life.
    case lifeNew = "life-new"
    /// A machine was put back with its memory, and its clock showed it.
    case clockSkipped = "clock-skipped"
    /// Requests of several apps shared one transaction.
    case groupCommit = "group-commit"
    /// A server sealed a lineage.
    case sealed
    /// A server deleted a sealed log.
    case logForgotten = "log-forgotten"
    /// A process went on in the life of the last one.
    case lifeKept = "life-kept"
    /// A node that had lost its database, or had an old one, was filled again.
    case refilled
    /// Two nodes wrote one key without knowing of each other.
    case siblings
    /// A comparison found differences.
    case compared
    /// A clock stood years off.
    case clockWrong = "clock-wrong"
    /// A server gave its stamps by its peers' clocks, since its own was wrong.
    case clockCorrected = "clock-corrected"
    /// A node was away for years.
    case yearsAway = "years-away"
    /// Records past a revoked node's cut were taken away.
    case recordsRevoked = "records-revoked"
    /// What such records had superseded lived again.
    case recordsRestored = "records-restored"
    /// A site was cut off and wrote.
    case wroteWhileCut = "wrote-while-cut"
    /// Two machines of one identity wrote in the same places.
    case forked
    /// What lost its place to a copy was written again by its author.
    case rewritten
    /// A commit that had rotted at its author, who alone had it, was signed again.
    case signedAgain = "signed-again"
    /// A box was enrolled again under another name.
    case renamed
    /// Another box was enrolled under a name that was taken.
    case replaced
    /// A box left for good, and another held all that it held.
    case left
    /// A box was to leave, and nobody held all that it held.
    case stayed
    /// A disk was full, and writes were refused.
    case diskFull = "disk-full"
    /// A write to a disk failed, and the process ended.
    case diskFailed = "disk-failed"
    /// A disk lost what it had said would last.
    case diskLied = "disk-lied"
    /// A rotten row was found, and taken out.
    case rotFound = "rot-found"
    /// A corrupt database was rebuilt from its verifiable rows.
    case rebuilt
    /// A server with a valid key signed what is not so.
    case lied
    /// Somebody signed with the key of a revoked server for a place before its end.
    case backdated
    /// Records waited for what they say that they have seen.
    case logWaited = "log-waited"
    /// A namespace had two definitions, which were made apart.
    case defined
    /// An app asked again for what was done already.
    case retried
    /// An app asked another server of the site again; that took the write a second time.
    case retriedElsewhere = "retried-elsewhere"
    case takenTwice = "taken-twice"
    /// A request reached a server after its client had retried it elsewhere.
    case delayed
    /// A server corrected a write that had been applied twice.
    case retryReconciled = "retry-reconciled"
    /// A server has said that it holds what another's apps wrote.
    case held
    /// An app went on with the feed of another server than the one before.
    case wandered
    /// A write was acknowledged as on the disks that its app wanted, or as on fewer.
    case acknowledged
    case acknowledgedLess = "acknowledged-less"
    /// A server gave a neighbour rights to take from a counter.
    case rightsGiven = "rights-given"
    /// Nothing was left of a counter.
    case soldOut = "sold-out"
    /// A receipt got a number.
    case numbered
    /// A server deleted a key whose time to live had passed.
    case expired
    /// A delayed attempt met the fence of its refused retry.
    case fenced
    /// A follower of a feed was told to begin anew.
    case feedAnew = "feed-anew"
    /// A follower went on with its cursor after its server had started again.
    case feedResumed = "feed-resumed"
    /// A request of several writes was acknowledged.
    case batch
    /// A write on a condition was acknowledged; one on a false condition was refused.
    case conditionHeld = "condition-held"
    case conditionFailed = "condition-failed"
    /// The engine waited for a slow disk.
    case diskSlow = "disk-slow"
    /// A server noticed that its disk hangs.
    case diskStalled = "disk-stalled"
    /// Limited bandwidth delayed a segment between two sites.
    case linkSlow = "link-slow"
    /// A copy of a server acknowledged a write while the server was up too.
    case copyWrote = "copy-wrote"
    /// A scrub went through all that a server holds.
    case scrubbed
    /// A bit flipped in a write-ahead log; in the file beside the records.
    case rotInLog = "rot-in-log"
    case rotInNotes = "rot-in-notes"
    /// A write replaced values of more than 200 servers.
    case manyWriters = "many-writers"
}
