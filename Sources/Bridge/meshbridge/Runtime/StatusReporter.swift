// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshClient

/// Writes a connector's status record on every change, and at least every 15 seconds.
struct StatusReporter {
    private static let interval = Duration.seconds(15)
    /// Also limits how often a flapping connector writes.
    private static let pollInterval = Duration.milliseconds(500)

    let monitor: Monitor
    let mesh: MeshSession

    func run() async {
        var last: (status: ConnectorStatus, at: ContinuousClock.Instant)?
        var failure: String?
        while (try? await Task.sleep(for: Self.pollInterval)) != nil {
            let reading = monitor.reading
            let isDue = last.map {
                $0.status.differs(from: reading.status) || .now > $0.at + Self.interval
            }
            guard reading.hasStarted, isDue != false else { continue }
            do {
                if !reading.isLagKnown, last == nil { try await inheritLag() }
                let status = monitor.reading.status
                try await write(status)
                (last, failure) = ((status, .now), nil)
            } catch {
                if !Task.isCancelled, failure != describe(error) {
                    Log.warning(monitor.name, "cannot store the status: \(describe(error))")
                }
                failure = describe(error)
                try? await Task.sleep(for: .seconds(2))
            }
        }
        var status = monitor.reading.status
        (status.state, status.error) = (.stopped, nil)
        do { try await write(status) } catch {
            Log.warning(monitor.name, "cannot store the last status: \(describe(error))")
        }
    }

    /// A sink cannot measure its lag while the target that holds its progress is down. The last
    /// reported lag is a lower bound.
    private func inheritLag() async throws {
        guard let value = try await mesh.value(monitor.keys.status),
            let old = try? MeshJSON.decode(ConnectorStatus.self, from: Data(value.body)),
            old.lagEvents > 0, (0...1e9).contains(old.lagSeconds), !monitor.reading.isLagKnown
        else { return }
        monitor.setLag(events: old.lagEvents, age: .seconds(old.lagSeconds))
    }

    /// Ignores cancellation. An abandoned request could still overwrite the last status.
    private func write(_ status: ConnectorStatus) async throws {
        var status = status
        status.updatedMs = WallClock.milliseconds
        try await Task { [status] in
            _ = try await mesh.write([.put(monitor.keys.status, json: status)])
        }.value
    }
}

extension ConnectorStatus {
    /// Whether `later` has news that should not wait for the next periodic report.
    fileprivate func differs(from later: ConnectorStatus) -> Bool {
        state != later.state || error != later.error || deadLetters != later.deadLetters
            || (lagEvents > 0 && later.lagEvents == 0)
            || (lagEvents == 0 && later.lagEvents > 0 && later.state == .retrying)
    }
}
