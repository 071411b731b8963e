// SPDX-License-Identifier: Apache-2.0

public import MeshAPI
internal import MeshBasics

/// A change that `SiteClient.consume` gives to its handler.
public struct ConsumedEvent: Sendable {
    /// Identifies the event on every server.
    public let id: String
    /// Whether a handler may have had this event before, and so may have acted on it.
    public let isRepeat: Bool
    /// The fencing number of the lease.
    public let fence: UInt64
    /// The record, with its key, body and writer.
    public let record: RecordView
}

/// Fetches a lease's events, stores what a handler returns for each, and reports the outcome.
struct Consumer: Sendable {
    private static let log: SystemFile = SystemFile(owning: 2, name: "standard error")
    private static let reportedCharactersMax: Int = 200

    let site: SiteClient
    let name: String
    let subscription: EventRequest
    let handler: @Sendable (ConsumedEvent) async throws -> [BatchWrite]
    let onFailure: (@Sendable (ConsumedEvent, any Error) -> Void)?

    /// Runs until its task is cancelled, or a server refuses the subscription.
    func run() async throws {
        var request: EventRequest = subscription
        while true {
            let response: EventResponse = try await send(request)
            request = subscription
            guard let fence = response.lease.fence else {
                try await Task.sleep(for: .milliseconds(100))
                continue
            }
            guard let next = response.event else { continue }
            let event = ConsumedEvent(
                id: next.id, isRepeat: next.repeat, fence: fence, record: next.record)
            do {
                try await handle(event)
                request.done = event.id
            } catch {
                try Task.checkCancellation()
                report(error, of: event)
                let text = String("\(error)".prefix(Self.reportedCharactersMax))
                request.failed = EventRequest.Failure(id: event.id, error: text)
            }
        }
    }

    private func send(_ request: EventRequest) async throws -> EventResponse {
        while true {
            do {
                return try await site.askAboutLease(name, within: .seconds(4)) { client in
                    try await client.nextEvent(self.name, request)
                }
            } catch {
                guard RetryAdvice(error) == .later else { throw error }
            }
            try await Task.sleep(for: .milliseconds(100))
        }
    }

    private func handle(_ event: ConsumedEvent) async throws {
        let writes: [BatchWrite] = try await handler(event)
        if writes.isEmpty { return }
        let key: String = "\(name)/\(event.id)"
        // Each server is tried once. The server schedules the retries, between the other events.
        let classify: @Sendable (any Error) -> RetryAdvice = { error in
            RetryAdvice(error) == .final ? .final : .elsewhere
        }
        _ = try await site.run(WriteAttempts(), within: .seconds(10), classify: classify) {
            (client: NodeClient) async throws -> WriteView in
            var options = NodeClient.WriteOptions()
            options.idempotencyKey = key
            options.retry = event.isRepeat
            options.isIdentifiedByKey = true
            return try await client.batch(BatchRequest(writes: writes), options: options)
        }
    }

    private func report(_ error: any Error, of event: ConsumedEvent) {
        if let onFailure { return onFailure(event, error) }
        let line: String = "\(name) has failed to handle \(event.record.key): \(error)\n"
        // The server also gets the error, so a closed standard error loses nothing.
        try? Self.log.write(Array(line.utf8))
    }
}
