// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import MeshAPI
internal import MeshBasics
internal import MeshCore
internal import NIOCore
internal import Synchronization

/// A server's recent measurements and events, in bounded memory. A restart empties it.
final class ActivityLog: Sendable {
    /// An hour, at one sample every ten seconds.
    private static let samplesMax = 360
    private static let eventsMax = 200

    private let history = Mutex(CircularBuffer<HistoryView.Sample>())
    private let notices = Mutex(CircularBuffer<EventsView.Event>())
    /// Operator actions have their own buffer, so that a flapping link cannot evict them.
    private let actions = Mutex(CircularBuffer<EventsView.Event>())

    /// Oldest first.
    var samples: [HistoryView.Sample] { history.withLock { Array($0) } }

    /// Newest first.
    var events: [EventsView.Event] {
        let all = notices.withLock { Array($0) } + actions.withLock { Array($0) }
        return all.reversed().sorted { $0.timeMs > $1.timeMs }
    }

    func add(_ sample: HistoryView.Sample) {
        history.withLock { $0.append(sample, keeping: Self.samplesMax) }
    }

    func add(_ event: EventsView.Event) {
        // Busy links repair often, which would displace the events that staff need.
        if event.code == LogCode.syncRepaired.rawValue { return }
        if event.code == LogCode.operatorAction.rawValue {
            actions.withLock { $0.append(event, keeping: Self.eventsMax) }
        } else {
            notices.withLock { $0.append(event, keeping: Self.eventsMax) }
        }
    }

    /// Removes erased keys from the audited requests.
    func redactKeys(in namespace: String, where isErased: (RecordKey) -> Bool) {
        let route = " /v1/records/\(namespace)/"
        func isErasedKey(_ path: Substring) -> Bool {
            path.percentDecoded.flatMap { try? RecordKey($0) }.map(isErased) ?? false
        }
        actions.withLock { events in
            for index in events.indices {
                let message = events[index].message
                guard let end = message.firstRange(of: route)?.upperBound else { continue }
                let path = message[end...].prefix { $0 != "?" }
                let action = message.hasPrefix("POST ") ? "/increment" : ""
                guard isErasedKey(path.dropLast(action.count)) else { continue }
                events[index].message = message[..<end] + "(erased)" + action
            }
        }
    }

    /// A logger that writes to `logger` and also records events here, whatever the log level.
    func recording(_ logger: Logger, clock: any NodeClock) -> Logger {
        Logger(label: logger.label) { _ in
            EventRecorder(base: logger.handler, activity: self, clock: clock)
        }
    }
}

extension CircularBuffer {
    fileprivate mutating func append(_ element: Element, keeping limit: Int) {
        if count >= limit { removeFirst() }
        append(element)
    }
}

private struct EventRecorder: LogHandler {
    var base: any LogHandler
    let activity: ActivityLog
    let clock: any NodeClock

    var logLevel: Logger.Level {
        get { min(base.logLevel, .info) }
        set { base.logLevel = newValue }
    }

    var metadata: Logger.Metadata {
        get { base.metadata }
        set { base.metadata = newValue }
    }

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { base[metadataKey: key] }
        set { base[metadataKey: key] = newValue }
    }

    func log(event: LogEvent) {
        if event.level >= base.logLevel { base.log(event: event) }
        guard event.level >= .info else { return }
        var fields = (event.metadata ?? [:]).mapValues { "\($0)" }
        guard let code = fields.removeValue(forKey: LogCode.metadataKey) else { return }
        activity.add(
            EventsView.Event(
                timeMs: clock.wallMilliseconds, level: event.level.rawValue, code: code,
                message: "\(event.message)", fields: fields))
    }
}
