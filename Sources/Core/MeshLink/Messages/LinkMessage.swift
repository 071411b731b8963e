// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshTrust

/// The messages that two linked nodes exchange. `LinkProtocol` specifies the layout.
///
/// The first byte is the type. An unknown type is skipped if it is even, and closes the link if it
/// is odd.
package enum LinkMessage: Hashable, Sendable {
    /// Requests a pong with the same number, to measure the round trip and detect a dead link.
    case ping(UInt64)
    case pong(UInt64)
    /// The sender is closing the link gracefully.
    case goodbye
    /// A message from the initiator of an anti-entropy round.
    case syncTurn([UInt8])
    /// The response to `syncTurn`.
    case syncAnswer([UInt8])
    /// The sender has sent everything that the anti-entropy round requested.
    case syncEnd
    /// The sender has detected a gap, and asks the initiator to start an anti-entropy round.
    case syncPlease
    /// Signed batches of records.
    case commits([UInt8])
    /// Flow control: the sender has processed this many bytes of records.
    case credit(UInt32)
    /// The response to `wantCertificate`.
    case certificate([UInt8])
    case wantCertificate(NodeID)
    /// The key with which the receiver must encrypt its datagrams to the sender.
    case datagramKey(Bytes32)
    /// Membership gossip.
    case rumours([UInt8])
    /// The sender's clock, in milliseconds since 1970. It is diagnostic, and never orders writes.
    case clock(UInt64)
    /// Plumtree's IHAVE: the sender has a log up to this sequence number, and sends it on request.
    case have(LogName, through: UInt64)
    /// Plumtree's PRUNE: commits already arrive by another path, so only announce them.
    case prune
    /// Plumtree's GRAFT: resume pushing commits.
    case graft
    /// A revocation, usually of the receiver, whose links then end.
    case revocation([UInt8])
    /// The root document and its allowlist, for a peer that has an older one.
    case root([UInt8])
    /// A change of the mesh secret that the receiver lacks.
    case secret([UInt8])
    /// Whether the sender intends to leave the mesh permanently.
    case leaving(Bool)
    /// The sender's storage key, for the receiver to hold in escrow.
    case deposit(Bytes32)
    /// The escrowed key with this ID is on the sender's disk.
    case deposited(Digest)
    /// The sender's store is locked, and it requests its escrowed key with this ID.
    case wantKey(Digest)
    /// The response to `wantKey`.
    case key(Bytes32)
    /// The refusal of `wantKey`.
    case noKey(KeyRefusal)
    /// Flow control: how many unprocessed bytes of records may be in flight to the sender.
    case window(UInt32)
    /// Requests an acknowledgement that the receiver, or the centre, has stored a log.
    case ackRequest([UInt8])
    /// A server's signed acknowledgement that it has stored a log.
    case ack([UInt8])
    /// Asks whether the receiver, or a server across the WAN, covers some records of a scope.
    case probe([UInt8])
    /// A server's signed response to `probe`.
    case probeReply([UInt8])
    /// Asks the receiver to run a barrier towards the sender.
    case barrierWanted(UInt64, Scope)
    /// The response to the `barrierWanted` with this number, and the state of the sender's copy.
    case barrierPassed(UInt64, Scope, isFilled: Bool, hasHoles: Bool)
    /// Requests some of the receiver's *rights*: the amount it may subtract from a bounded counter.
    case rights([UInt8])
    /// The same request between servers that are not linked.
    case routedRights([UInt8])
    /// The sender is about to stop, and looks for a neighbour to take its counter rights.
    case stopping
    /// The response to `stopping`.
    case acceptsRights(Bool)
    /// Whether the sender may lack counter decrements, and therefore wants `centreConfirmed`.
    case catchingUp(Bool)
    /// The counter scopes in which the sender has all that the centre had; nil for all of them.
    case centreConfirmed([Scope]?)
    /// A server's signed health report, with its age in milliseconds.
    case report(age: UInt32, [UInt8])
    /// The sender pays for traffic on this link: both ends keep idle traffic low.
    case metered
    /// A report that has crossed a metered link, so the next one will take longer.
    case meteredReport(age: UInt32, [UInt8])
    /// The sequence numbers up to which the centre has these logs, as far as the sender knows.
    case delivered([LogName: UInt64])
    /// Redirects the receiver: the certificates of the central servers that serve its site.
    case referral([[UInt8]])
    /// Part of a call between central servers.
    case relay(RelayFrame)
    /// Part of a link that one site carries to the centre for another.
    case tunnel(RelayFrame)
    /// Requests part of the receiver's log again, with the superseded records that reveal retries.
    case backfill(LogName, ClosedRange<UInt64>)
    /// Asks the receiver to store a `RequestFence`, so that it never applies a refused request.
    case fence(UInt64, [UInt8])
    /// The response to the `fence` with this number: whether the sender has stored it.
    case fenced(UInt64, Bool)
    /// Where a server listens in the networks of its site.
    case addresses(NodeID, [Address])
    /// A type of a later version that may be skipped.
    case unknown(UInt8)

    /// The number of a ping that does not overtake records, so its pong proves that they arrived.
    package static let orderedPing: UInt64 = 0

    /// The entry limits of `delivered`, `centreConfirmed`, `referral` and `addresses`.
    package static let deliveredMax = 256
    package static let confirmedMax: Int = 1024
    package static let referralsMax = 8
    package static let addressesMax: Int = 3

    /// The first byte of a `relay` message, which bypasses the engine.
    package static let relayTag = Tag.relay.rawValue

    package enum KeyRefusal: UInt8, Sendable {
        case notInEscrow = 1
        case needsApproval = 2
    }

    enum Tag: UInt8 {
        case ping = 1
        case pong = 3
        case goodbye = 5
        case syncTurn = 7
        case syncAnswer = 9
        case syncEnd = 11
        case syncPlease = 13
        case commits = 15
        case credit = 17
        case certificate = 19
        case wantCertificate = 21
        case datagramKey = 22
        case rumours = 24
        case clock = 26
        case have = 28
        case prune = 30
        case graft = 32
        case revocation = 40
        case root = 42
        case secret = 44
        case leaving = 46
        case deposit = 48
        case deposited = 50
        case wantKey = 52
        case key = 54
        case noKey = 56
        case window = 58
        case ackRequest = 60
        case ack = 62
        case rights = 64
        case report = 66
        case metered = 68
        case meteredReport = 70
        case delivered = 74
        case referral = 80
        case relay = 82
        case backfill = 84
        case routedRights = 86
        case fence = 90
        case fenced = 92
        case addresses = 100
        case stopping = 102
        case acceptsRights = 104
        case catchingUp = 106
        case centreConfirmed = 108
        case probe = 114
        case probeReply = 116
        case barrierWanted = 118
        case barrierPassed = 120
        case tunnel = 122
    }

    package var encoded: [UInt8] {
        var writer = WireWriter()
        switch self {
        case .ping(let number): Self.put(&writer, .ping) { $0.u64(number) }
        case .pong(let number): Self.put(&writer, .pong) { $0.u64(number) }
        case .goodbye: Self.put(&writer, .goodbye) { _ in }
        case .syncTurn(let bytes): Self.put(&writer, .syncTurn) { $0.append(bytes) }
        case .syncAnswer(let bytes): Self.put(&writer, .syncAnswer) { $0.append(bytes) }
        case .syncEnd: Self.put(&writer, .syncEnd) { _ in }
        case .syncPlease: Self.put(&writer, .syncPlease) { _ in }
        case .commits(let bytes): Self.put(&writer, .commits) { $0.append(bytes) }
        case .credit(let count): Self.put(&writer, .credit) { $0.u32(count) }
        case .certificate(let bytes): Self.put(&writer, .certificate) { $0.append(bytes) }
        case .wantCertificate(let node): Self.put(&writer, .wantCertificate) { $0.append(node) }
        case .datagramKey(let key): Self.put(&writer, .datagramKey) { $0.append(key) }
        case .rumours(let bytes): Self.put(&writer, .rumours) { $0.append(bytes) }
        case .clock(let wall): Self.put(&writer, .clock) { $0.u64(wall) }
        case .have(let log, let through): Self.put(&writer, .have) { $0.position(log, through) }
        case .backfill(let log, let range):
            Self.put(&writer, .backfill) {
                $0.position(log, range.lowerBound)
                $0.u64(range.upperBound)
            }
        case .prune: Self.put(&writer, .prune) { _ in }
        case .graft: Self.put(&writer, .graft) { _ in }
        case .revocation(let bytes): Self.put(&writer, .revocation) { $0.append(bytes) }
        case .root(let bytes): Self.put(&writer, .root) { $0.append(bytes) }
        case .secret(let bytes): Self.put(&writer, .secret) { $0.append(bytes) }
        case .leaving(let isLeaving): Self.put(&writer, .leaving) { $0.u8(isLeaving ? 1 : 0) }
        case .deposit(let key): Self.put(&writer, .deposit) { $0.append(key) }
        case .deposited(let keyID): Self.put(&writer, .deposited) { $0.append(keyID) }
        case .wantKey(let keyID): Self.put(&writer, .wantKey) { $0.append(keyID) }
        case .key(let key): Self.put(&writer, .key) { $0.append(key) }
        case .noKey(let reason): Self.put(&writer, .noKey) { $0.u8(reason.rawValue) }
        case .window(let count): Self.put(&writer, .window) { $0.u32(count) }
        case .ackRequest(let bytes): Self.put(&writer, .ackRequest) { $0.append(bytes) }
        case .ack(let bytes): Self.put(&writer, .ack) { $0.append(bytes) }
        case .probe(let bytes): Self.put(&writer, .probe) { $0.append(bytes) }
        case .probeReply(let bytes): Self.put(&writer, .probeReply) { $0.append(bytes) }
        case .barrierWanted(let number, let scope):
            Self.put(&writer, .barrierWanted) { $0.barrier(number, scope, flags: []) }
        case .barrierPassed(let number, let scope, let isFilled, let hasHoles):
            Self.put(&writer, .barrierPassed) {
                $0.barrier(number, scope, flags: [isFilled, hasHoles])
            }
        case .catchingUp(let value): Self.put(&writer, .catchingUp) { $0.u8(value ? 1 : 0) }
        case .centreConfirmed(let scopes):
            Self.put(&writer, .centreConfirmed) { writer in
                guard let scopes else { return }
                writer.count(scopes.count)
                for scope in scopes { writer.scope(scope) }
            }
        case .stopping: Self.put(&writer, .stopping) { _ in }
        case .acceptsRights(let flag): Self.put(&writer, .acceptsRights) { $0.u8(flag ? 1 : 0) }
        case .routedRights(let bytes): Self.put(&writer, .routedRights) { $0.append(bytes) }
        case .rights(let bytes): Self.put(&writer, .rights) { $0.append(bytes) }
        case .report(let age, let bytes):
            Self.put(&writer, .report) {
                $0.u32(age)
                $0.append(bytes)
            }
        case .metered: Self.put(&writer, .metered) { _ in }
        case .meteredReport(let age, let bytes):
            Self.put(&writer, .meteredReport) {
                $0.u32(age)
                $0.append(bytes)
            }
        case .delivered(let logs): Self.put(&writer, .delivered) { $0.positions(logs) }
        case .referral(let list): Self.put(&writer, .referral) { $0.certificates(list) }
        case .relay(let frame): Self.put(&writer, .relay) { frame.encode(to: &$0) }
        case .tunnel(let frame): Self.put(&writer, .tunnel) { frame.encode(to: &$0) }
        case .fence(let number, let bytes):
            Self.put(&writer, .fence) {
                $0.u64(number)
                $0.append(bytes)
            }
        case .fenced(let number, let isStored):
            Self.put(&writer, .fenced) {
                $0.u64(number)
                $0.u8(isStored ? 1 : 0)
            }
        case .addresses(let node, let list):
            Self.put(&writer, .addresses) { $0.addresses(list, of: node) }
        case .unknown(let tag): writer.u8(tag)
        }
        return writer.bytes
    }

    private static func put(
        _ writer: inout WireWriter, _ tag: Tag, fields: (inout WireWriter) -> Void
    ) {
        writer.u8(tag.rawValue)
        fields(&writer)
    }

    /// Decodes the envelope. Opaque payloads are decoded by the components that use them.
    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        let type = try reader.u8()
        guard let tag = Tag(rawValue: type) else {
            guard type.isMultiple(of: 2) else { throw .invalid("message type \(type)") }
            self = .unknown(type)
            return
        }
        switch tag {
        case .ping: self = .ping(try reader.u64())
        case .pong: self = .pong(try reader.u64())
        case .goodbye: self = .goodbye
        case .syncTurn: self = .syncTurn(try reader.take(reader.left))
        case .syncAnswer: self = .syncAnswer(try reader.take(reader.left))
        case .syncEnd: self = .syncEnd
        case .syncPlease: self = .syncPlease
        case .commits: self = .commits(try reader.take(reader.left))
        case .credit: self = .credit(try reader.u32())
        case .certificate: self = .certificate(try reader.take(reader.left))
        case .wantCertificate: self = .wantCertificate(try reader.bytes32())
        case .datagramKey: self = .datagramKey(try reader.bytes32())
        case .rumours: self = .rumours(try reader.take(reader.left))
        case .clock: self = .clock(try reader.u64())
        case .have: self = .have(try reader.log(), through: try reader.u64())
        case .backfill: self = .backfill(try reader.log(), try reader.range())
        case .prune: self = .prune
        case .graft: self = .graft
        case .revocation: self = .revocation(try reader.take(reader.left))
        case .root: self = .root(try reader.take(reader.left))
        case .secret: self = .secret(try reader.take(reader.left))
        case .leaving: self = .leaving(try reader.boolean("leaving"))
        case .fence: self = .fence(try reader.u64(), try reader.take(reader.left))
        case .fenced: self = .fenced(try reader.u64(), try reader.boolean("fenced"))
        case .deposit: self = .deposit(try reader.bytes32())
        case .deposited: self = .deposited(try reader.bytes32())
        case .wantKey: self = .wantKey(try reader.bytes32())
        case .key: self = .key(try reader.bytes32())
        case .window: self = .window(try reader.u32())
        case .ackRequest: self = .ackRequest(try reader.take(reader.left))
        case .probe: self = .probe(try reader.take(reader.left))
        case .probeReply: self = .probeReply(try reader.take(reader.left))
        case .barrierWanted: self = .barrierWanted(try reader.u64(), try reader.scope())
        case .barrierPassed:
            self = .barrierPassed(
                try reader.u64(), try reader.scope(), isFilled: try reader.boolean("filled"),
                hasHoles: try reader.boolean("has holes"))
        case .catchingUp: self = .catchingUp(try reader.boolean("catching up"))
        case .centreConfirmed where reader.left == 0: self = .centreConfirmed(nil)
        case .centreConfirmed: self = .centreConfirmed(try reader.scopes(limit: Self.confirmedMax))
        case .stopping: self = .stopping
        case .acceptsRights: self = .acceptsRights(try reader.boolean("accepts rights"))
        case .routedRights: self = .routedRights(try reader.take(reader.left))
        case .rights: self = .rights(try reader.take(reader.left))
        case .report: self = .report(age: try reader.u32(), try reader.take(reader.left))
        case .metered: self = .metered
        case .meteredReport:
            self = .meteredReport(age: try reader.u32(), try reader.take(reader.left))
        case .delivered: self = .delivered(try reader.positions(limit: Self.deliveredMax))
        case .referral: self = .referral(try reader.certificates(limit: Self.referralsMax))
        case .addresses: self = .addresses(try reader.bytes32(), try reader.addresses())
        case .relay: self = .relay(try RelayFrame(from: &reader))
        case .tunnel: self = .tunnel(try RelayFrame(from: &reader))
        case .ack: self = .ack(try reader.take(reader.left))
        case .noKey: self = .noKey(try reader.keyRefusal())
        }
        try reader.finish()
    }
}

extension WireWriter {
    fileprivate mutating func addresses(_ list: [Address], of node: NodeID) {
        append(node)
        count(list.count)
        for address in list { short(address.description.utf8) }
    }

    fileprivate mutating func barrier(_ number: UInt64, _ scope: Scope, flags: [Bool]) {
        u64(number)
        self.scope(scope)
        for flag in flags { u8(flag ? 1 : 0) }
    }

    fileprivate mutating func certificates(_ list: [[UInt8]]) {
        count(list.count)
        for certificate in list { medium(certificate) }
    }

    fileprivate mutating func positions(_ logs: [LogName: UInt64]) {
        count(logs.count)
        for (log, sequence) in logs.sorted(by: { $0.key < $1.key }) { position(log, sequence) }
    }

    fileprivate mutating func position(_ log: LogName, _ sequence: UInt64) {
        scope(log.scope)
        author(log.author)
        u64(sequence)
    }
}

extension WireReader {
    fileprivate mutating func addresses() throws(WireError) -> [Address] {
        try (0..<count("addresses", limit: LinkMessage.addressesMax)).map { _ throws(WireError) in
            let text = String(decoding: try short(), as: UTF8.self)
            guard let address = Address(text), address.description == text else {
                throw .invalid("address")
            }
            return address
        }
    }

    fileprivate mutating func keyRefusal() throws(WireError) -> LinkMessage.KeyRefusal {
        guard let reason = LinkMessage.KeyRefusal(rawValue: try u8()) else {
            throw .invalid("reason")
        }
        return reason
    }

    fileprivate mutating func scopes(limit: Int) throws(WireError) -> [Scope] {
        try (0..<count("scopes", limit: limit)).map { _ throws(WireError) in try scope() }
    }

    fileprivate mutating func boolean(_ name: String) throws(WireError) -> Bool {
        let byte: UInt8 = try u8()
        guard byte <= 1 else { throw .invalid(name) }
        return byte == 1
    }

    fileprivate mutating func certificates(limit: Int) throws(WireError) -> [[UInt8]] {
        try (0..<count("certificates", limit: limit)).map { _ throws(WireError) in
            try medium("certificate", limit: Certificate.byteCountMax)
        }
    }

    fileprivate mutating func range() throws(WireError) -> ClosedRange<UInt64> {
        let (first, last) = (try sequence(), try sequence())
        guard first <= last else { throw .invalid("range") }
        return first...last
    }

    fileprivate mutating func log() throws(WireError) -> LogName {
        LogName(scope: try scope(), author: try author())
    }

    fileprivate mutating func positions(limit: Int) throws(WireError) -> [LogName: UInt64] {
        var logs: [LogName: UInt64] = [:]
        var last: LogName?
        for _ in 0..<(try count("logs", limit: limit)) {
            let log = try log()
            if let last, last >= log { throw .unordered("logs") }
            logs[log] = try u64()
            last = log
        }
        return logs
    }
}
