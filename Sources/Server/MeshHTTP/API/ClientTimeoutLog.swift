// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import Mesh
internal import MeshHTTPServer
internal import Synchronization

/// Logs the connections that were closed for lack of progress. In a flood, it logs the first few
/// of each period and then one line with the number of the others.
final class ClientTimeoutLog: Sendable {
    private static let linesPerPeriod = 10
    private static let period = Duration.seconds(30)

    private let logger: Logger
    private let countInPeriod = Mutex(0)

    init(logger: Logger) { self.logger = logger }

    func record(_ timeout: ClientTimeout, listener: String) {
        let count = countInPeriod.withLock { count in
            count += 1
            return count
        }
        if count == 1 { Task { await endPeriod() } }
        guard count <= Self.linesPerPeriod else { return }
        logger.log(
            .clientTimedOut, "Closed an HTTP connection: \(Self.cause(of: timeout))",
            metadata: [
                "client": "\(timeout.client ?? "local")", "listener": "\(listener)",
                "reason": "\(timeout.transfer.rawValue)_\(timeout.violation.rawValue)",
            ])
    }

    private func endPeriod() async {
        try? await Task.sleep(for: Self.period)
        let omitted: Int = countInPeriod.withLock { exchange(&$0, with: 0) } - Self.linesPerPeriod
        guard omitted > 0 else { return }
        logger.log(
            .clientTimedOut, "Closed more HTTP connections for lack of progress",
            metadata: ["count": "\(omitted)"])
    }

    private static func cause(of timeout: ClientTimeout) -> String {
        let rate = "less than \(ProgressRule.minimumBytesPerSecond) bytes per second"
        return switch (timeout.transfer, timeout.violation) {
        case (.request, .stalled): "the client stopped sending its request body"
        case (.request, .tooSlow): "the client sent its request body at \(rate)"
        case (.response, .stalled): "the client stopped reading the response"
        case (.response, .tooSlow): "the client read the response at \(rate)"
        }
    }
}
