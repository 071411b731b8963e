// SPDX-License-Identifier: Apache-2.0

public import MeshAPI

extension NodeClient {
    /// This client's identity and permissions.
    public func caller() async throws -> CallerView { try await get("/v1/whoami") }

    /// The server's lag, write rate and disk over the last hour.
    public func history() async throws -> HistoryView { try await get("/v1/history") }

    /// The server's recent events.
    public func events() async throws -> EventsView { try await get("/v1/events") }
}
