// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshCore
import MeshCrypto
import MeshLink
import MeshMembership
import MeshReplication
import MeshStore
import MeshTransport
import MeshTrust
import NIOCore
import NIOPosix
import Synchronization

/// A test peer that has a valid certificate but violates the protocol.
///
/// `evilpeer DATA PORT SECONDS LIE…` keeps connecting to the node at that local port and sends the
/// listed kinds of `Fault`. It finally prints its counts, so that a test can check that it ran.
@main
struct EvilPeer {
    enum Fault: String, CaseIterable {
        /// Sends random bytes, which may close the link.
        case garbage
        /// Reports every member as suspect and unreachable, in the name of every member.
        case accuse
        /// Forges other members' signed liveness statements.
        case forge
        /// Floods the link with requests and control messages.
        case flood
        /// Advertises logs that it lacks, and sends malformed anti-entropy messages and commits.
        case claim
        /// Advertises and signs commits with sequence numbers whose sum overflows 64 bits.
        case boast
    }

    static func main() async throws {
        let arguments = Array(CommandLine.arguments.dropFirst())
        guard arguments.count >= 4, let address = Address("127.0.0.1:\(arguments[1])"),
            let seconds = Double(arguments[2])
        else {
            print("usage: evilpeer DATA PORT SECONDS LIE…")
            exit(64)
        }
        try Sodium.start()
        let identity = try DataDirectory(arguments[0]).identity()
        let sender = FaultSender(identity, arguments.dropFirst(3).compactMap(Fault.init))
        let end = Date().addingTimeInterval(seconds)
        let link = LinkPort(
            group: MultiThreadedEventLoopGroup.singleton,
            identity: LinkIdentity(
                certificate: identity.certificate, key: identity.linkKey, root: identity.root,
                secrets: identity.secrets, version: "666"),
            callbacks: sender.callbacks)
        while Date() < end {
            if sender.connection == nil {
                try? await link.dial(address, known: nil)
                try await Task.sleep(for: .milliseconds(100))
            } else {
                sender.sendFaults()
                try await Task.sleep(for: .milliseconds(5))
            }
        }
        print(sender.summary)
    }
}

/// Holds the connection and generates the faulty messages.
final class FaultSender: Sendable {
    private struct State {
        var connection: LinkConnection?
        var links = 0
        var sentCount = 0
        var presences: [NodeID: Presence] = [:]
        var random = SeededGenerator(seed: 666)
    }

    private let identity: DataDirectory.Identity
    private let faults: [EvilPeer.Fault]
    private let state = Mutex(State())

    init(_ identity: DataDirectory.Identity, _ faults: [EvilPeer.Fault]) {
        self.identity = identity
        self.faults = faults
    }

    var connection: LinkConnection? { state.withLock { $0.connection } }
    var summary: String { state.withLock { "links \($0.links) lies \($0.sentCount)" } }

    var callbacks: LinkCallbacks {
        LinkCallbacks(
            established: { connection, _ in
                self.state.withLock { state in
                    state.connection = connection
                    state.links += 1
                }
                connection.send([
                    LinkMessage.datagramKey(Bytes32(Sodium.random(32)) ?? .zero).encoded
                ])
            },
            message: { _, bytes in self.receive(bytes) },
            closed: { connection, _, _ in
                self.state.withLock { state in
                    if state.connection === connection { state.connection = nil }
                }
            }, newRoot: { _ in })
    }

    /// Collects members' real presences, on which the accusations and forgeries are based.
    private func receive(_ bytes: [UInt8]) {
        guard case .rumours(let list)? = try? LinkMessage(decoding: bytes) else { return }
        var reader = WireReader(list)
        for item in (try? Rumour.decode(from: &reader)) ?? [] {
            if case .presence(let presence, _) = item {
                state.withLock { $0.presences[presence.node] = presence }
            }
        }
    }

    func sendFaults() {
        state.withLock { state in
            guard let connection = state.connection else { return }
            for fault in faults {
                let messages = makeMessages(fault, &state)
                state.sentCount += messages.count
                connection.send(messages)
            }
        }
    }

    private func makeMessages(_ fault: EvilPeer.Fault, _ state: inout State) -> [[UInt8]] {
        let targets = state.presences.values.sorted { $0.node < $1.node }
        switch fault {
        case .garbage:
            let count = Int(state.random.next() % 200) + 1
            return [(0..<count).map { _ in UInt8(truncatingIfNeeded: state.random.next()) }]
        case .accuse:
            var gossip: [Rumour] = []
            for target in targets {
                for accuser in targets {
                    let name = accuser.node.short
                    gossip.append(.suspect(target.node.short, target.version, by: name))
                    gossip.append(.away(target.node.short, target.version, by: name))
                }
            }
            return [encodeGossip(gossip)]
        case .forge: return [encodeGossip(forgeries(targets))]
        case .flood:
            let unknownNode = NodeID(Sodium.random(32)) ?? .zero
            return (0..<50).flatMap { _ in
                [
                    LinkMessage.ping(1).encoded, LinkMessage.wantCertificate(unknownNode).encoded,
                    LinkMessage.syncPlease.encoded, LinkMessage.credit(.max).encoded,
                    LinkMessage.certificate(unknownNode.array).encoded, LinkMessage.prune.encoded,
                ]
            }
        case .boast: return hugeLogClaims()
        case .claim:
            guard let scope = Scope("_mesh@all"), let victim = targets.first else {
                return []
            }
            let log = LogName(
                scope: scope,
                author: Author(
                    node: victim.node, generation: WriterGeneration(victim.version.incarnation)))
            return [
                LinkMessage.have(log, through: .max).encoded,
                LinkMessage.syncTurn([1, 2, 3]).encoded,
                LinkMessage.commits([UInt8](repeating: 9, count: 500)).encoded,
            ]
        }
    }

    /// Correctly signed commits at nearly the greatest sequence number, without any predecessors.
    private func hugeLogClaims() -> [[UInt8]] {
        guard let scope = Scope("menu@all"), let key = try? RecordKey("boast") else { return [] }
        let record = Record(
            kind: .put, stamp: HybridTime(1), key: key, context: .empty, contentType: "",
            body: [1]
        ).encoded
        let mesh = identity.root.meshID
        return (1...8 as ClosedRange<UInt64>).flatMap { generation -> [[UInt8]] in
            let author = Author(
                node: identity.certificate.node, generation: WriterGeneration(generation))
            let last = Dot.sequenceMax - 1
            let commit = Commit(
                signing: [record], ids: [Record.id(of: record, in: mesh)], scope: scope,
                author: author, first: last, previous: Blake2b.hash([1]), policy: .builtIn,
                key: identity.nodeKey, mesh: mesh)
            let message = CommitsMessage(
                scope: scope, author: author, after: last - 1, through: last, commits: [commit])
            return [
                LinkMessage.have(LogName(scope: scope, author: author), through: last).encoded,
                LinkMessage.commits(message.encoded).encoded,
            ]
        }
    }

    /// Presences that claim that the targets have left, and vouches for them, signed by this node.
    private func forgeries(_ targets: [Presence]) -> [Rumour] {
        targets.flatMap { target -> [Rumour] in
            let version = Presence.Version(incarnation: .max, counter: .max)
            let left = Presence(
                key: identity.nodeKey, mesh: identity.root.meshID, version: version, status: .left,
                wan: .broken, priority: 255, port: 1)
            var bytes = left.encoded
            bytes.replaceSubrange(0..<32, with: target.node.array)
            var reader = WireReader(bytes)
            let vouch = Vouch(
                key: identity.nodeKey, mesh: identity.root.meshID, version: version,
                subject: target.node, .reachable)
            let forged = (try? Presence(from: &reader)).map { [Rumour.presence($0, address: nil)] }
            return (forged ?? []) + [.vouch(vouch)]
        }
    }

    private func encodeGossip(_ gossip: [Rumour]) -> [UInt8] {
        var writer = WireWriter()
        Rumour.encode(gossip, to: &writer)
        return LinkMessage.rumours(writer.bytes).encoded
    }
}
