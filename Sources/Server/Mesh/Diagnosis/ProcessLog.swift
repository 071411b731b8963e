// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Glibc
internal import Logging
internal import MeshAPI
internal import MeshBasics
internal import Synchronization

/// A server's latest log lines and the reason for its last exit, kept across restarts.
///
/// Readers get them from memory. One copy is in the data directory. Another is in the runtime
/// directory, which is in memory too, and so keeps the last lines of a process whose disk hung.
package final class ProcessLog: Sendable {
    /// The codes of the ring's state entry. An exit is also logged as a line.
    private enum Phase: String {
        case starting, ready
        case ended = "process_exit"
    }

    private struct State {
        var ring: LogRing = LogRing()
        var files: [LogFile] = []
        var openingFailure: String?
        var lastExit: LogEntry?
    }

    private let isJSON: Bool
    private let bootID: String = ProcessLog.words(in: "/proc/sys/kernel/random/boot_id").first ?? ""
    private let state: Mutex<State> = Mutex(State())

    package init(isJSON: Bool) { self.isJSON = isJSON }

    /// Loads the stored lines and records this start. Call it before anything is logged.
    ///
    /// A server runs without a file that is unusable, and every page then says so.
    package func open(dataDirectory: String, runtimeDirectory: String?) {
        var copies: [(file: LogFile, slots: LogRing.Slots)] = []
        for directory in [runtimeDirectory, dataDirectory].compactMap(\.self) {
            do {
                let file = try LogFile(in: directory)
                copies.append((file, try file.read()))
                if directory == dataDirectory { file.allocate() }
            } catch { state.withLock { $0.openingFailure = "\(error)" } }
        }
        let ring = LogRing(merging: copies.map(\.slots))
        for copy in copies { copy.file.submit(ring.slots(missingFrom: copy.slots)) }
        let result: [String] = runtimeDirectory.map(Self.takeServiceResult) ?? []
        let lastExit: LogEntry? = ring.state.map { exit(after: $0, serviceResult: result) }
        state.withLock { state in
            state.ring = ring
            state.files = copies.map(\.file)
            state.lastExit = lastExit
        }
        if let lastExit, lastExit != ring.state { append(lastExit) }
        record(.starting)
    }

    package func append(_ entry: LogEntry) {
        let entry: LogEntry = LogRedaction.apply(to: entry)
        update { $0.append(entry) }
    }

    package func recordReady() { record(.ready) }

    package func recordExit(_ reason: ExitReason, cause: String? = nil) {
        let entry: LogEntry = Self.entry(for: reason, cause: cause)
        append(entry)
        record(state: LogRedaction.apply(to: entry))
    }

    package func recordExit(error: any Error) {
        let isStarting: Bool = state.withLock { $0.ring.state?.code == Phase.starting.rawValue }
        recordExit(isStarting ? .failedStart : .failure, cause: "\(error)")
    }

    var lastExit: ExitView? {
        guard let entry = state.withLock({ $0.lastExit }), let reason = entry.fields["reason"]
        else { return nil }
        let detail: String = entry.message + (entry.fields["result"].map { ": \($0)" } ?? "")
        return ExitView(reason: reason, detail: detail, timeMs: entry.timeMs)
    }

    func page(_ query: LogQuery, of node: String, bytesMax: Int) -> LogLinesView {
        let current: State = state.withLock { $0 }
        let page: (lines: [String], earlier: UInt64?) = current.ring.page(
            query, nowMs: SystemClock().wallMilliseconds, bytesMax: bytesMax, isJSON: isJSON)
        var view = LogLinesView(node: node, lines: page.lines)
        view.earlier = page.earlier
        view.notSaved = current.openingFailure ?? current.files.compactMap(\.failure).first
        return view
    }

    private func exit(after previous: LogEntry, serviceResult: [String]) -> LogEntry {
        if previous.code == Phase.ended.rawValue { return previous }
        let reason = ExitReason(
            wasReady: previous.code == Phase.ready.rawValue, isSameBoot: previous.message == bootID,
            serviceResult: serviceResult.first)
        return Self.entry(
            for: reason, cause: serviceResult.isEmpty ? nil : serviceResult.joined(separator: " "))
    }

    private static func entry(for reason: ExitReason, cause: String?) -> LogEntry {
        var fields: [String: String] = ["reason": reason.rawValue]
        // This name sorts last, so the reason survives if a long error is shortened.
        fields["result"] = cause
        return LogEntry(
            reason.level, code: Phase.ended.rawValue, message: reason.explanation, fields: fields)
    }

    private func record(_ phase: Phase) {
        record(state: LogEntry(.info, code: phase.rawValue, message: bootID))
    }

    /// Waits for the files, but at most two seconds.
    private func record(state entry: LogEntry) {
        update { $0.set(state: entry) }
        let deadline: DispatchTime = .now() + .seconds(2)
        for file in state.withLock({ $0.files }) { file.flush(until: deadline) }
    }

    private func update(_ change: (inout LogRing) -> LogRing.Slots) {
        state.withLock { state in
            let changed: LogRing.Slots = change(&state.ring)
            for file in state.files { file.submit(changed) }
        }
    }

    /// The systemd unit writes this file after each exit.
    private static func takeServiceResult(in directory: String) -> [String] {
        let path: String = directory + "/service-result"
        defer { unlink(path) }
        return words(in: path)
    }

    private static func words(in path: String) -> [String] {
        // Without such a file, the reason for an exit is merely less precise.
        let bytes: [UInt8] = (try? SystemFile(path).read(upTo: 64)) ?? []
        return String(decoding: bytes, as: UTF8.self).split(whereSeparator: \.isWhitespace)
            .map(String.init)
    }
}
