// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshEngine
internal import MeshMembership
internal import MeshReplication
package import MeshStore
internal import MeshTrust
internal import Synchronization

/// Connects a store and an engine to form a node. The server and the simulator both run this.
///
/// The engine is a state machine without I/O. The runtime performs its effects on the store or the
/// `NodeHost`, and posts the results back as inputs. One thread steps the engine and never waits
/// for the disk; blocking work goes through the `RuntimeScheduler`.
///
/// A host calls `start`, opens its ports, and calls `makeDriver`. It then calls `tick` several
/// times a second and passes each posted input to the driver. At the end it calls `prepareToStop`
/// unless it has failed or restarts at once, and then `EngineDriver.stop` and `stop`.
package final class NodeRuntime: Sendable {
    package struct Settings: Sendable {
        package var port: UInt16
        package var gatewayPriority: UInt8 = 0
        /// The seed addresses from the server's enrolment ticket.
        package var seeds: [Address] = []
        package var configuredSeeds: [Address] = []
        package var tuning: EngineTuning = EngineTuning()

        package init(port: UInt16) { self.port = port }
    }

    package let writes: WriteCoordinator
    private let store: Store
    private let scheduler: any RuntimeScheduler
    private let requests: StoreRequestQueue
    private let catchUpMonitor: CatchUpMonitor
    private let republisher: Republisher
    private let rebalancer: RightsRebalancer
    private let handover: HandoverWriter
    private let wasDiskFailing = Atomic<Bool>(false)

    /// This blocks on the disk. It must return before the store takes a request.
    package init(
        store: Store, scheduler: any RuntimeScheduler, marker: any CatchUpMarker,
        expectsPeers: Bool = false
    ) {
        catchUpMonitor = CatchUpMonitor(
            writer: store.writer, scheduler: scheduler, markerFile: marker,
            expectsPeers: expectsPeers)
        (self.store, self.scheduler) = (store, scheduler)
        writes = WriteCoordinator(writer: store.writer, scheduler: scheduler)
        requests = StoreRequestQueue(writer: store.writer, scheduler: scheduler)
        republisher = Republisher(writer: store.writer)
        rebalancer = RightsRebalancer(writer: store.writer)
        handover = HandoverWriter(writer: store.writer, scheduler: scheduler)
    }

    /// Connects the store to the engine, and posts what earlier processes have stored.
    ///
    /// This blocks on the disk. It must return before a peer can link.
    ///
    /// - Parameter hostObservers: these run after the engine has been told.
    /// - Throws: if the revocations cannot be loaded. The node must not run without them.
    package func start(observers hostObservers: StoreObservers) throws(StartupError) {
        var observers: StoreObservers = hostObservers
        observers.completing = { [scheduler] in scheduler.batchingPosts($0) }
        observers.committed = { [scheduler] commits in
            scheduler.post(.committed(commits))
            hostObservers.committed(commits)
        }
        observers.revoked = { [scheduler] revocations in
            scheduler.post(.revoked(revocations))
            hostObservers.revoked(revocations)
        }
        observers.rightsChanged = { [scheduler] in scheduler.post(.rightsChanged($0)) }
        observers.fleetChanged = { [scheduler] state in
            scheduler.post(.fleetChanged(state))
            hostObservers.fleetChanged(state)
        }
        // Until it is fetched again, a corrupt record may have only one copy left.
        observers.corruptionFound = { [scheduler] in
            scheduler.post(.syncNow)
            hostObservers.corruptionFound()
        }
        store.observe(observers)
        for input in try Startup(writer: store.writer).run() { scheduler.post(input) }
        catchUpMonitor.reportLastFailure()
        if store.reader.rights.directory.isFirstStart {
            scheduler.post(.rightsChanged(.firstStart))
        }
        store.reader.attempt(
            "read the unpublished incidents", IncidentLog(store.reader).loadFindings)
        // `confirmedScopes` exists only during a catch-up, and lists the scopes that have finished.
        if let scopes = store.reader.rights.directory.confirmedScopes {
            scheduler.post(.rightsChanged(.catchUpNeeded))
            scheduler.post(.rightsChanged(.confirmed(scopes)))
        }
    }

    /// - Parameter random: the source of the seeds for the protocols' random choices.
    package func makeDriver(_ settings: Settings, random: () -> UInt64) -> EngineDriver {
        let (identity, now) = (store.reader.identity, scheduler.now)
        let ticket: Ticket = identity.certificate.ticket
        let membership = Membership(
            Membership.Identity(
                key: identity.nodeKey, mesh: identity.root.meshID, site: ticket.site,
                isCentral: ticket.isCentral),
            incarnation: store.reader.incarnation, port: settings.port,
            priority: settings.gatewayPriority, seed: random(), now: now)
        var tuning: EngineTuning = settings.tuning
        tuning.startsUnfilled = store.reader.accessScopes.isNewOrRestored
        let engine = Engine(
            own: identity.certificate, membership: membership, seeds: settings.seeds,
            configuredSeeds: settings.configuredSeeds, secrets: identity.secrets.changes,
            tuning: tuning, seed: random(), now: now)
        return EngineDriver(
            engine, writer: store.writer, scheduler: scheduler, requests: requests, writes: writes,
            rebalancer: rebalancer, catchUp: catchUpMonitor, handover: handover)
    }

    package func makeBundleImporter() -> BundleImporter {
        BundleImporter(
            writer: store.writer, scheduler: scheduler, catchUp: catchUpMonitor,
            rebalancer: rebalancer)
    }

    /// Advances the timers of the store and the engine.
    ///
    /// - Parameter wall: the system clock, in milliseconds since 1970.
    /// - Returns: false if the node is stopping.
    @discardableResult
    package func tick(wall: UInt64) -> Bool {
        store.heartbeat(at: wall)
        syncIfDiskRecovered()
        if let pass = republisher.nextPass(now: scheduler.now) {
            scheduler.runStoreWork(mayBlock: true, pass)
        }
        if let pass = rebalancer.nextPass(now: scheduler.now) {
            scheduler.runStoreWork(mayBlock: true, pass)
        }
        return scheduler.post(.tick(wall: wall))
    }

    /// Starts anti-entropy as soon as the disk works again, as its back-off could last for minutes.
    private func syncIfDiskRecovered() {
        let isFailing: Bool =
            store.reader.statistics.isDiskFull.load(ordering: .relaxed)
            || store.reader.suspension != nil
        if wasDiskFailing.exchange(isFailing, ordering: .relaxed), !isFailing {
            scheduler.post(.syncNow)
        }
    }

    /// Hands this server's rights (the amounts that it may subtract from bounded counters) to
    /// another server of its site. The host must keep the engine running meanwhile.
    ///
    /// The host may stop at any moment, and should after `RightsHandover.timeout`.
    ///
    /// - Parameter done: is called at most once, on any thread.
    package func prepareToStop(done: @escaping @Sendable () -> Void) {
        handover.prepareToStop(done: done)
    }

    /// Responds to every waiting write, and drops the store requests that have not begun.
    package func stop() {
        writes.stop()
        requests.stop()
    }
}
