// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import MeshClient

/// Loads and saves a sink's progress in the change feed. A *checkpointing* sink stores it at the
/// target, beside the delivered data. Any other sink stores it in the mesh.
actor ProgressStore {
    private static let saveInterval = Duration.seconds(2)
    /// How often the progress is saved if only its cursor (the place in the feed) has moved.
    private static let cursorInterval = Duration.seconds(600)

    private let filter: FeedFilter
    private let destination: SinkDestination
    private let connection: SinkConnection
    private let mesh: MeshSession
    private let monitor: Monitor
    private let journal: MeshProgressJournal
    private(set) var current: SinkProgress?
    /// The progress found in the mesh at startup, or after this process was last a standby.
    private var foundInMesh: FeedProgress?
    private var savedAt = ContinuousClock.now
    private var retryAt = ContinuousClock.now
    /// How many delivered events would be sent again after a crash.
    private var unsavedEvents = 0

    init(
        filter: FeedFilter, destination: SinkDestination, connection: SinkConnection,
        mesh: MeshSession, monitor: Monitor
    ) {
        (self.filter, self.destination, self.connection) = (filter, destination, connection)
        (self.mesh, self.monitor) = (mesh, monitor)
        journal = MeshProgressJournal(mesh: mesh, keys: monitor.keys)
    }

    /// Call this before the target is opened. For a new sink with `start: now`, it saves the feed's
    /// current end in the mesh, so that no event is missed while the target is down.
    func prepare() async throws {
        guard foundInMesh == nil, filter.startsNow || !connection.isCheckpointing else { return }
        var progress = SinkProgress(try await journal.load(), filter: filter)
        if filter.startsNow, progress.isNew {
            progress = try await mesh.site.ask(within: .seconds(60)) { [progress] client in
                var (progress, request) = (progress, progress.request)
                request.follow = false
                for try await page in try await client.feed(request) {
                    progress.advance(by: page.progress, isCaughtUp: page.caughtUp)
                    if page.caughtUp || page.missing != nil { return progress }
                }
                throw ClientError.unreachable("the server ended the feed")
            }
            try await journal.save(progress.takeUnsaved(), of: progress.progress)
        }
        foundInMesh = progress.progress
        if !connection.isCheckpointing { current = progress }
    }

    /// Call this after the target is opened.
    func load() async throws {
        if let stored = try await connection.loadProgress() {
            current = SinkProgress(stored, filter: filter)
            if let foundInMesh { current?.startIfNew(at: foundInMesh) }
        }
        current?.bind(to: destination)
    }

    /// Discards the cached progress. Call this when another bridge has taken over.
    func forget() { (current, foundInMesh, unsavedEvents) = (nil, nil, 0) }

    func advance(by update: FeedProgressUpdate, events: Int, isCaughtUp: Bool) async throws {
        current?.advance(by: update, isCaughtUp: isCaughtUp)
        unsavedEvents += events
        if events > 0 || needsSaving { try await commit() }
    }

    /// Makes a checkpointing sink commit the events sent so far, together with the progress.
    func commit() async throws {
        guard connection.isCheckpointing, let update = current?.takeUnsaved(), let current else {
            return
        }
        try await connection.commit(update, of: current.progress)
        (savedAt, unsavedEvents) = (.now, 0)
    }

    /// Saves at intervals, and whenever a crash could otherwise repeat more than one batch.
    func saveIfDue(beforeSending count: Int = 0) async {
        let now = ContinuousClock.now
        let isDue =
            unsavedEvents + count > PageBatch.eventsMax || now >= savedAt + Self.saveInterval
        if isDue, now >= retryAt { await save() }
    }

    /// Stores the progress in the mesh. Deliveries continue after a failure, which only risks
    /// duplicates.
    func save() async {
        guard !connection.isCheckpointing, needsSaving, let update = current?.takeUnsaved(),
            let progress = current?.progress
        else { return }
        let began = ContinuousClock.now
        do {
            try await journal.save(update, of: progress)
            (savedAt, unsavedEvents) = (.now, 0)
            monitor.setWarning(Monitor.progressTopic, nil)
        } catch {
            current?.restore(update)
            guard !Task.isCancelled else { return }
            // A slow attempt delays deliveries, so wait four times its duration before the next.
            retryAt = .now + Self.saveInterval + began.duration(to: .now) * 4
            monitor.setWarning(
                Monitor.progressTopic, "cannot store the progress: \(describe(error))")
        }
    }

    private var needsSaving: Bool {
        current?.needsSaving == true || .now > savedAt + Self.cursorInterval
    }
}
