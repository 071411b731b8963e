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
        let site = Set(try certificates().filter { $0.ticket.site == ticket.site }.map(\.node))
        let confirmed = (try? deliveredPositions()) ?? [:]
        let now = milliseconds
        let logs = try userLogs { site.contains($0) }
        // A full disk only postpones this to the next start.
        try? forget(delivered: Set(confirmed.keys).subtracting(logs.map(\.log)))
        return logs.map { log, frontier in
            let position = confirmed[log] ?? 0
            let written = position < frontier ? try? firstStamp(of: log, after: position) : nil
            let age = now - min(now, written?.milliseconds ?? now)
            return StoredDelivery(
                log, confirmed: position, frontier: frontier, age: .milliseconds(age))
        }
    }
}
