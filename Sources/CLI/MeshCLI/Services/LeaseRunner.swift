// SPDX-License-Identifier: Apache-2.0

import Dispatch
import FoundationEssentials
import Glibc
import MeshAPI
import MeshClient

/// Renews a lease for `meshctl lease run`, and runs the program whenever it is held.
struct LeaseRunner: Sendable {
    private enum Event: Sendable {
        /// The deadline counts from the sending of the request.
        case renewed(LeaseState, deadline: Int64)
        case refused(any Error)
        case signalled(Int32)
        case exited(Int32)
    }

    private static let renewalInterval: Int64 = 500

    let client: NodeClient
    let name: String
    let needsMajority: Bool
    let command: [String]
    let instance: String = UUID().uuidString

    /// - Returns: the program's exit status, or 128 plus the signal that ended the wait.
    func run() async throws -> Int32 {
        let (events, sink) = AsyncStream.makeStream(
            of: Event.self, bufferingPolicy: .bufferingNewest(1024))
        for number in [SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2] {
            // The program would inherit SIG_IGN, but not a handler.
            signal(number) { _ in }
            let source = DispatchSource.makeSignalSource(signal: number)
            // The handler keeps its source alive.
            source.setEventHandler {
                if !source.isCancelled { sink.yield(.signalled(number)) }
            }
            source.resume()
        }
        let renewals = Task { await renew(reportingTo: sink) }
        defer { renewals.cancel() }
        let status: Int32 = try await supervise(events, sink)
        renewals.cancel()
        await renewals.value
        do { try await client.releaseLease(name, instance: instance) } catch {
            Console.warn("the lease is left to expire: \(Failure.message(of: error))")
        }
        return status
    }

    private func supervise(_ events: AsyncStream<Event>, _ sink: AsyncStream<Event>.Continuation)
        async throws -> Int32
    {
        var process: LeasedProcess?
        var isEnding: Bool = false
        var refusal: (any Error)?
        for await event in events {
            switch event {
            case .renewed(let lease, let deadline):
                if let fence = process?.fence {
                    if lease.fence == fence {
                        try process?.extend(to: deadline)
                    } else {
                        process?.stop()
                    }
                } else if let fence = lease.fence, LeasedProcess.isUsable(deadline) {
                    Console.report("holding the lease \(name) with the fence \(fence)")
                    process = try LeasedProcess(command, fence: fence, deadline: deadline) {
                        sink.yield(.exited($0))
                    }
                }
            case .refused(let error):
                guard process != nil else { throw error }
                refusal = error
                process?.stop()
            case .signalled(let number):
                let endsProgram: Bool = [SIGINT, SIGTERM, SIGQUIT].contains(number)
                if process == nil, endsProgram { return 128 + number }
                isEnding = isEnding || endsProgram
                process?.send(number)
            case .exited(let status):
                if let refusal { throw refusal }
                if isEnding || process?.isStopping != true { return status }
                Console.report("lost the lease \(name) and stopped the program; waiting again")
                process = nil
            }
        }
        throw CancellationError()
    }

    private func renew(reportingTo sink: AsyncStream<Event>.Continuation) async {
        let request = LeaseRequest(instance: instance, majority: needsMajority)
        var isFailing: Bool = false
        while !Task.isCancelled {
            let sent: Int64 = LeasedProcess.now
            do {
                let lease: LeaseState = try await client.renewLease(name, request)
                sink.yield(.renewed(lease, deadline: sent + Int64(Int32(clamping: lease.ttlMs))))
                isFailing = false
            } catch let problem as Problem where problem.status < 500 && problem.status != 429 {
                sink.yield(.refused(problem))
                return
            } catch {
                if !isFailing, !Task.isCancelled {
                    Console.warn("\(Failure.message(of: error)); trying again")
                }
                isFailing = true
            }
            let pause: Int64 = max(0, sent + Self.renewalInterval - LeasedProcess.now)
            // Only cancellation ends the sleep early, and that also ends the loop.
            try? await Task.sleep(for: .milliseconds(pause))
        }
    }
}
