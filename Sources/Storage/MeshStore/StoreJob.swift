// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshTrust

/// Work that waits for the store's writer, with its completion handler.
enum StoreJob {
    indirect case write(WriteRequest, @Sendable (Result<[Receipt], StoreError>) -> Void)
    case ingest([ReceivedCommits], @Sendable (Result<[IngestOutcome], StoreError>) -> Void)
    /// Gives a peer some *rights*: the amount that a server may subtract from a bounded counter.
    case transfer(RightsRequest, @Sendable () -> Void)
    case rebalanceRights([KeyName], @Sendable (Result<Void, StoreError>) -> Void)
    /// Removes corrupt data, so that it is fetched from peers again.
    case quarantine(Set<CorruptItem>)
    /// Removes the records of nodes that were revoked, or whose enrolment key was retired.
    case revalidate(
        retired: Set<NodeID>, revocations: [Revocation],
        @Sendable (Result<Void, StoreError>) -> Void)
    /// Stores the promise never to apply a refused request, even if the client retries it.
    case fence(RequestFence, @Sendable (Bool) -> Void)
    /// Deletes the oldest superseded records that exceed their quota.
    case trim
    /// Cancels increments that a client's retry has applied twice. Every transaction does that, so
    /// this job merely starts one.
    case reconcileRetries
    case purge(PurgeJob, @Sendable (Result<Void, StoreError>) -> Void)
    /// Rewrites the records whose signed commit is lost, except those of the given sites.
    case rewriteUnsigned(exceptOf: Set<String>)

    /// Whether a server that is leaving the mesh refuses the job. This includes transfers, because
    /// the server that takes over its rights would miss a late one, and use those rights again.
    var isLocalWrite: Bool {
        switch self {
        case .write, .transfer, .rebalanceRights: true
        default: false
        }
    }

    /// Whether the job does nothing, and only tells its caller that all earlier jobs have run.
    var isBarrier: Bool {
        switch self {
        case .ingest(let messages, _): messages.isEmpty
        case .rebalanceRights(let counters, _): counters.isEmpty
        default: false
        }
    }

    /// The jobs to pass to `RecordTransaction`, which returns one result for each.
    var recordJobs: [RecordJob] {
        switch self {
        case .write(let request, _): [.write(request)]
        case .ingest(let messages, _): messages.map { .ingest($0) }
        case .transfer(let request, _): [.transfer(request)]
        case .rebalanceRights(let counters, _): [.rebalanceRights(counters)]
        case .quarantine(let corruptItems): [.quarantine(corruptItems)]
        case .revalidate(let nodes, let list, _):
            [.applyRootChange(retired: nodes, revocations: list)]
        case .fence(let fence, _): [.fence(fence)]
        case .trim: [.trim]
        case .reconcileRetries: []
        case .purge(let job, _): [.purge(job)]
        case .rewriteUnsigned(let sites): [.rewriteUnsigned(exceptOf: sites)]
        }
    }

    /// Removes this job's results from the front of the slice, and calls its completion handler.
    func complete(_ results: inout ArraySlice<JobResult>) {
        switch self {
        case .write(_, let done):
            guard case .written(let result)? = results.popFirst() else {
                preconditionFailure("a write job must have a write result")
            }
            done(result.mapError(StoreError.refused))
        case .ingest(let messages, let done):
            let outcomes = messages.map { _ in
                guard case .ingested(let outcome)? = results.popFirst() else {
                    preconditionFailure("an ingest job must have an ingest result")
                }
                return outcome
            }
            done(.success(outcomes))
        case .transfer(_, let done):
            _ = results.popFirst()
            done()
        case .purge(_, let done), .rebalanceRights(_, let done), .revalidate(_, _, let done):
            _ = results.popFirst()
            done(.success(()))
        case .quarantine, .trim, .rewriteUnsigned: _ = results.popFirst()
        case .fence(_, let done):
            guard case .fenced(let isStored)? = results.popFirst() else {
                preconditionFailure("the rules respond to jobs in order")
            }
            done(isStored)
        case .reconcileRetries: break
        }
    }

    func fail(_ error: StoreError) {
        switch self {
        case .write(_, let done): done(.failure(error))
        case .ingest(_, let done): done(.failure(error))
        case .fence(_, let done): done(false)
        case .purge(_, let done), .rebalanceRights(_, let done), .revalidate(_, _, let done):
            done(.failure(error))
        case .transfer(_, let done): done()
        case .quarantine, .trim, .rewriteUnsigned, .reconcileRetries: break
        }
    }
}
