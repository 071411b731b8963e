// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
package import MeshEngine
package import MeshStore
internal import MeshTrust

extension Store {
    /// This site's logs with what the centre had confirmed before the start. The unsent records
    /// are counted from the logs themselves, so a crash cannot hide any.
    package func storedDelivery() throws -> [StoredDelivery] {
        let ticket = identity.certificate.ticket
        guard !ticket.isCentral else { return [] }
        let site = Set(
            try self.certificates.latest().filter { $0.ticket.site == ticket.site }.map(\.node))
        let confirmed = (try? self.deliveries.all()) ?? [:]
        let now = milliseconds
        let logs = try self.logs.userLogs { site.contains($0) }
        // A full disk only postpones this to the next start.
        try? self.deliveries.remove(Set(confirmed.keys).subtracting(logs.map(\.log)))
        return logs.map { log, frontier in
            let position = confirmed[log] ?? 0
            let written =
                position < frontier ? try? self.logs.firstStamp(of: log, after: position) : nil
            let age = now - min(now, written?.milliseconds ?? now)
            return StoredDelivery(
                log, confirmed: position, frontier: frontier, age: .milliseconds(age))
        }
    }
}
