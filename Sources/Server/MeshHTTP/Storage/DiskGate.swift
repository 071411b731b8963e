// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshHTTPServer

/// Responds 503 instead of letting a request wait for a disk that has failed.
///
/// It covers the requests that use a reader thread. The store itself fails its queued writes.
struct DiskGate: Sendable {
    let disk: DiskAccess

    func guarding(_ result: HandlerResult, of request: Request, to route: Route) throws
        -> HandlerResult
    {
        switch result {
        case .now, .callback: return result
        case .blocking, .later: break
        }
        // Health probes run outside the reader threads, and report a failed disk themselves.
        if route.isUrgent { return result }
        if route.diskUse == .writes, let refusal: MeshError = disk.refusal { throw refusal }
        let kind: DiskWaiters.Kind = route.diskUse == .respondsDespiteFailure ? .diagnostics : .data
        let departure: ClientDeparture? =
            route.traits.contains(.endsWithClient) ? request.departure : nil
        return .callback { reply in run(result, as: kind, until: departure, reply: reply) }
    }

    private func run(
        _ result: HandlerResult, as kind: DiskWaiters.Kind, until departure: ClientDeparture?,
        reply: @escaping HandlerResult.Reply
    ) {
        let waiters: DiskWaiters = disk.waiters
        let entered: DiskWaiters.RequestHandle? = waiters.enter(kind) { error in
            reply { throw error }
        }
        guard let handle = entered else { return }
        let task: Task<Void, Never> = Task(executorPreference: disk.readers) {
            guard waiters.isWaiting(handle) else {
                waiters.leave(handle)
                return
            }
            do {
                let response: Response = try await result.response()
                if waiters.leave(handle) { reply { response } }
            } catch {
                let reported: any Error = explained(error)
                if waiters.leave(handle) { reply { throw reported } }
            }
        }
        departure?.observe { task.cancel() }
    }

    /// Attributes an unexpected error, such as a failed index write, to a current disk fault.
    private func explained(_ error: any Error) -> any Error {
        let isUnexpected: Bool = Problem(reporting: error).code == ErrorCode.internalError.rawValue
        return isUnexpected ? disk.refusal ?? error : error
    }
}
