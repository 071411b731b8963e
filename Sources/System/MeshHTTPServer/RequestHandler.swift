// SPDX-License-Identifier: Apache-2.0

package import NIOCore
package import NIOHTTP1

/// The application behind an `HTTPServer`. Its methods run on an event loop and must not block.
package protocol RequestHandler: Sendable {
    /// Decides from the request line and headers alone, before the body is read.
    ///
    /// - Parameter mayBlock: true if this call runs on the server's executor instead.
    /// - Returns: nil to be called again with `mayBlock` set.
    func admit(_ request: Request, mayBlock: Bool) -> Admission?

    /// The response for an `HTTPFailure`, or for an error that the handler threw.
    func response(for error: any Error) -> Response

    /// Adds headers that depend on the kind of response.
    func decorate(_ response: inout Response, for request: Request)

    /// Called once for every response, for metrics.
    func willSend(_ status: HTTPResponseStatus, requestedAt start: NIODeadline)

    /// Called when a peer sends something other than HTTP, which is usually a TLS handshake.
    func didReceiveOtherProtocol(from peer: Peer)
}

extension RequestHandler {
    package func willSend(_ status: HTTPResponseStatus, requestedAt start: NIODeadline) {}
    package func didReceiveOtherProtocol(from peer: Peer) {}
}

/// A handler's decision on the head of a request.
package struct Admission: Sendable {
    package enum Verdict: Sendable {
        /// Sends this response and discards the body.
        case respond(Response)
        /// Reads the body on these terms.
        case accept(Acceptance)
    }

    /// Tells whether an identical request from a peer would be admitted in the same way now. If
    /// so, it counts that request towards the handler's limits.
    package typealias Readmission = @Sendable (Peer) -> Bool

    /// Takes a request, its response, and the time at which its head arrived.
    package typealias Observer = @Sendable (Request, Response, NIODeadline) -> Void

    let verdict: Verdict
    let headers: Fields
    /// Nil keeps the response out of the `ReplayCache`.
    package var readmits: Readmission?
    package var observer: Observer?

    /// - Parameter headers: added to whichever response the request receives.
    package init(_ verdict: Verdict, headers: Fields = [:]) {
        self.verdict = verdict
        self.headers = headers
    }
}

/// The terms on which a request body is read, and what happens to the complete request.
package struct Acceptance: Sendable {
    let limit: BodyLimit
    let memory: QuotaClaim
    let isUrgent: Bool
    let respond: @Sendable (Request) throws -> HandlerResult

    /// - Parameters:
    ///   - memory: is charged for the body until the response is ready.
    ///   - isUrgent: runs an asynchronous answer outside the executor, so that it never queues.
    package init(
        limit: BodyLimit, memory: QuotaClaim, isUrgent: Bool,
        respond: @escaping @Sendable (Request) throws -> HandlerResult
    ) {
        self.limit = limit
        self.memory = memory
        self.isUrgent = isUrgent
        self.respond = respond
    }
}

/// How large a request body may be.
package struct BodyLimit: Sendable {
    package let bytes: Int
    /// Whether the handler starts before the body arrives, and reads it with `Request.bodyReader`.
    package let isStreamed: Bool

    package init(bytes: Int, isStreamed: Bool = false) {
        self.bytes = bytes
        self.isStreamed = isStreamed
    }
}

/// A response, or the way to obtain one.
package enum HandlerResult: Sendable {
    /// Takes a function that builds the response. Call it once, from any thread; the function runs
    /// on the connection's event loop.
    package typealias Reply = @Sendable (@escaping @Sendable () throws -> Response) -> Void

    case now(Response)
    /// Continues on the server's executor, where blocking is allowed.
    case blocking(@Sendable () throws -> HandlerResult)
    /// Runs as a task on the server's executor.
    case later(@Sendable () async throws -> Response)
    /// Starts on the current thread and replies later, which saves the thread changes of a task.
    case callback(@Sendable (@escaping Reply) -> Void)

    /// Builds the response on the server's executor.
    package static func read(_ make: @escaping @Sendable () throws -> Response) -> HandlerResult {
        .blocking { .now(try make()) }
    }

    /// Obtains the response on the current task, which must be allowed to block.
    package func response() async throws -> Response {
        switch self {
        case .now(let response): return response
        case .blocking(let next): return try await next().response()
        case .later(let make): return try await make()
        case .callback(let start):
            let make = await withCheckedContinuation { continuation in
                start { continuation.resume(returning: $0) }
            }
            return try make()
        }
    }

    func resolve(on executor: any TaskExecutor, isUrgent: Bool, reply: @escaping Reply) {
        switch self {
        case .now(let response): reply { response }
        case .callback(let start): start(reply)
        case .blocking(let next):
            Task(executorPreference: executor) {
                do { try next().resolve(on: executor, isUrgent: isUrgent, reply: reply) } catch {
                    reply { throw error }
                }
            }
        case .later(let make):
            Task(executorPreference: isUrgent ? nil : executor) {
                do {
                    let response = try await make()
                    reply { response }
                } catch {
                    reply { throw error }
                }
            }
        }
    }
}
