// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Logging
internal import MeshContent
internal import MeshCore
internal import MeshCrypto
internal import MeshDiscovery
internal import MeshEngine
internal import MeshLink
internal import MeshStore
internal import MeshTransport
internal import MeshTrust
internal import NIOCore
internal import NIOPosix
internal import Synchronization

extension MeshNode {
    func linkPort() -> LinkPort {
        var callbacks = LinkCallbacks(
            established: { connection, peer in self.established(connection, peer) },
            message: { connection, bytes in self.received(connection, bytes) },
            closed: { connection, error, reason in self.closed(connection, error, reason: reason) },
            newRoot: { root in
                do { _ = try self.adopt(root) } catch {
                    self.logger.log(.rootNotKept, "Cannot save the root document: \(error)")
                }
            })
        callbacks.progress = { connection in
            self.post(.progress(LinkID(connection.number)))
            self.contentLane.linkProgressed(connection.number)
        }
        let file = AddressFile(configuration.directory, logger: logger)
        let addresses = AddressStorage(initial: file.load()) { cache in
            self.writeFile { file.save(cache) }
        }
        return LinkPort(
            group: group, identity: store.identity.ofLinks, callbacks: callbacks,
            packs: configuration.packs, proxy: configuration.proxy?.link, addresses: addresses)
    }

    /// Opens the port of links and the port of datagrams, which have one number.
    func listen(_ port: LinkPort) async throws -> ([any Channel], DatagramPort) {
        let (host, wanted) = (configuration.listenHost, configuration.listenPort)
        do {
            let listeners = try await port.listen(host: host, port: wanted)
            let number = listeners.first?.localAddress?.port ?? wanted
            let datagrams = try await DatagramPort.open(group: group, host: host, port: number) {
                self.received(datagram: $0, from: $1)
            }
            return (listeners, datagrams)
        } catch let error as IOError {
            let address = HostPort.text(host, port: wanted)
            throw StoreError.unusable(
                "mesh.listen: \(address): \(String(cString: strerror(error.errnoCode)))")
        }
    }

    private func received(_ connection: LinkConnection, _ bytes: [UInt8]) {
        let id = LinkID(connection.number)
        // Chunks go past the engine: their lane has a thread and limits of its own.
        if let tag = bytes.first, ContentMessage.tags.contains(tag), tag.isMultiple(of: 2) {
            return contentLane.receive(bytes, from: id.number)
        }
        if bytes.first == LinkMessage.relayTag {
            if !partitions.receive(bytes, on: id) { connection.close() }
            return
        }
        guard backlog.withLock({ $0.add(bytes.count, of: id) }) else {
            count(.backlogOverLimit)
            return connection.close()
        }
        post(.message(id, bytes))
    }

    private func established(_ connection: LinkConnection, _ peer: LinkMachine.Peer) {
        guard store.availability.isExclusive else { return connection.close() }
        let id = LinkID(connection.number)
        connections.add(connection, as: id)
        let mayLink = certificate.isApproved && peer.certificate.isApproved
        if mayLink, !store.revocations.isRevoked(peer.certificate) {
            contentLane.linkUp(id.number, peer.certificate)
            if certificate.ticket.isCentral, peer.certificate.ticket.isCentral {
                partitionState.relay.linkUp(connection, peer.certificate)
            }
        }
        let remote = connection.remote.map { HostPort.text($0) }
        let interface = connection.remote.flatMap(BeaconPort.interface)
        let origin = LinkOrigin(
            remote: remote ?? connection.dialled?.description ?? "?:0", dialled: connection.dialled,
            isLocal: interface != nil,
            isHere: interface.map {
                BeaconPort.isSegment($0, among: configuration.interfaces)
            } ?? false,
            interface: interface,
            host: connection.remote.flatMap(HostPort.host),
            datagramKey: Bytes32(Sodium.random(32)) ?? .zero, roundTrip: connection.roundTrip,
            isMetered: configuration.isMetered)
        logger.log(
            .linkUp, "Link up",
            metadata: [
                "link.id": "\(id.number)", "peer.name": "\(peer.certificate.ticket.node)",
                "peer.address": "\(origin.remote)", "link.wire": "\(peer.wireVersion)",
            ])
        post(.linkUp(id, peer, origin))
    }

    private func closed(_ connection: LinkConnection, _ error: LinkError?, reason: String) {
        let id = LinkID(connection.number)
        let wasUp = connections.remove(id)
        if wasUp { contentLane.linkDown(id.number) }
        partitionState.relay.linkDown(id)
        if let error { counters.withLock { $0.links.add(error.code) } }
        if wasUp {
            post(.linkDown(id, reason: .transport(reason)))
        } else if let address = connection.dialled {
            post(.dialFailed(address: address, DialFailure(error?.cause ?? .unreachable, reason)))
        } else {
            count(.handshakeFailed)
            let host = connection.remote.flatMap(HostPort.host) ?? "?"
            // Who closes without a word has gone, or only looked whether the port is open. Who was
            // given a root document comes again.
            if let error, error != .selfConnect, !error.isOfRoot {
                discoveryLog.withLock {
                    $0.refuse(host, error.cause.rawValue, reason: reason, at: now)
                }
            }
            logger.log(
                .connectionFailed, "A connection failed before the link was established",
                metadata: ["reason": "\(reason)"]
            )
        }
    }

    func dial(_ address: Address, _ port: LinkPort) {
        Task {
            do throws(DialError) {
                let known = HostPort.address(address.bareHost, port: Int(address.port))
                try await port.dial(address, known: known)
            } catch {
                if let code = error.linkError?.code { counters.withLock { $0.links.add(code) } }
                post(.dialFailed(address: address, DialFailure(error.cause, error.description)))
            }
        }
    }

    func beaconPort() -> BeaconPort {
        BeaconPort(group: group, settings: configuration.beacons) { self.heard($0) }
    }

    /// Whether beacons are sent and heard.
    package var isDiscovering: Bool { configuration.discovery }

    func discovery(_ beacons: BeaconPort) -> DiscoveryLog {
        var log = discoveryLog.withLock { $0 }
        log.use(beacons.traffic)
        log.forget(at: now)
        return log
    }

    /// Looks at the interfaces once a minute, and whenever the system says that one has changed.
    func refresh(_ beacons: BeaconPort) async {
        let (changes, changed) = AsyncStream.makeStream(
            of: Void.self, bufferingPolicy: .bufferingNewest(1))
        let monitor = await InterfaceMonitor.watch(group: group) { changed.yield() }
        await withTaskGroup(of: Void.self) { tasks in
            tasks.addTask {
                while !Task.isCancelled {
                    changed.yield()
                    // Groups are joined again, because switches forget.
                    let isTold = monitor?.isActive == true
                    try? await Task.sleep(for: isTold ? .seconds(60) : .seconds(10))
                }
            }
            tasks.addTask { await self.follow(changes, beacons) }
        }
        try? await monitor?.close().get()
    }

    private func follow(_ changes: AsyncStream<Void>, _ beacons: BeaconPort) async {
        var last: Set<String> = []
        for await _ in changes {
            // An interface that comes up says so several times.
            try? await Task.sleep(for: .milliseconds(200))
            await beacons.refresh()
            let names = Set(beacons.traffic.map { "\($0.name) \($0.address)" })
            discoveryLog.withLock { log in
                log.began = log.began ?? now
                log.missingInterfaces = (configuration.interfaces ?? []).filter { name in
                    !beacons.traffic.contains { $0.name == name }
                }
            }
            post(.mayDial(configuration.networks + BeaconPort.attachedNetworks()))
            if !names.subtracting(last).isEmpty { post(.networkChanged) }
            last = names
        }
    }

    private func heard(_ arrival: BeaconPort.Arrival) {
        do throws(BeaconRefusal) {
            guard beaconBudget.withLock({ $0.take(at: ContinuousClock.now) }) else {
                throw .overBudget
            }
            let identity = store.identity
            let beacon = try Beacon(
                decoding: arrival.bytes, mesh: identity.root.meshID
            ) { identity.secrets[$0]?.beaconKey }
            let isOwn = beacon.node == identity.certificate.node
            if arrival.interface != nil || configuration.beaconTTL > 1 {
                let name = arrival.interface ?? DiscoveryLog.routed
                discoveryLog.withLock { $0.hear(on: name, isOwn: isOwn, at: now) }
            }
            if isOwn {
                // Another process under our own key is a clone or a restored disk at work.
                if beacon.incarnation != store.incarnation {
                    count(.duplicateNode)
                    post(.heardTwin)
                }
                throw .own
            }
            guard arrival.interface != nil || configuration.beaconTTL > 1,
                let address = HostPort.dialable(arrival.source, port: beacon.port)
            else {
                discoveryLog.withLock {
                    $0.refuse(
                        HostPort.host(arrival.source) ?? "?", "interfaces_differ",
                        reason:
                            "its beacons arrive, but its address is outside this host's networks",
                        at: now)
                }
                throw .badSource
            }
            post(.heard(beacon.node, beacon.incarnation, address: address))
        } catch {
            counters.withLock { $0.beacons.add(error) }
        }
    }
}

extension DialError {
    fileprivate var cause: DialFailure.Cause {
        if case .lookup = stage { .dnsFailed } else { linkError?.cause ?? .unreachable }
    }
}

extension MeshConfiguration {
    var engineTuning: EngineTuning {
        var tuning = EngineTuning()
        if isMetered { tuning.meteredPingInterval = keepAlive }
        return tuning
    }
}
