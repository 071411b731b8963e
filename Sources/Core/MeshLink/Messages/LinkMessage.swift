// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshTrust

/// What two linked nodes say to each other. Layout: the article `LinkProtocol`.
///
/// The first byte is the type; a type that is not known is skipped if even and closes the link if
/// odd.
package enum LinkMessage: Hashable, Sendable {
    /// The peer should answer with the same number: for round-trip time and silence.
    case ping(UInt64)
    /// The answer to a ping.
    case pong(UInt64)
    /// The sender closes in good order.
    case goodbye
    /// A turn of the session that the sender began.
    case syncTurn([UInt8])
    /// The answer to a turn of the session that the receiver began.
    case syncAnswer([UInt8])
    /// Everything that the comparison asked of the sender has been sent.
    case syncEnd
    /// The sender has seen a gap and asks the initiator to compare.
    case syncPlease
    /// Records.
    case commits([UInt8])
    /// So many bytes of records have been stored or refused: room for as many more.
    case credit(UInt32)
    /// A certificate that was asked for.
    case certificate([UInt8])
    /// The certificate of a node is wanted.
    case wantCertificate(NodeID)
    /// The key under which the sender receives datagrams from the receiver.
    case datagramKey(Bytes32)
    /// What the sender knows of members.
    case rumours([UInt8])
    /// The sender's clock, in milliseconds since 1970: for operators, never for order.
    case clock(UInt64)
    /// The sender has a log as far as `through`, and sends it where it is asked to.
    case have(LogName, through: UInt64)
    /// The receiver's commits come by another way already: announce them from now on.
    case prune
    /// Commits are to be sent at once again.
    case graft
    /// A revocation: of the receiver, most likely, whose links end with it.
    case revocation([UInt8])
    /// The root document with its list, for a peer that has an older one.
    case root([UInt8])
    /// A change of the mesh's secret that the receiver has not heard of.
    case secret([UInt8])
    /// The sender is to leave the mesh for good, or stays after all.
    case leaving(Bool)
    /// The key of the sender's records, to be kept for it.
    case deposit(Bytes32)
    /// The key of that name is kept, on disk.
    case deposited(Digest)
    /// The sender is locked, and wants its key of that name back.
    case wantKey(Digest)
    /// The key that was wanted.
    case key(Bytes32)
    /// It is not handed out now.
    case noKey(KeyRefusal)
    /// So many bytes of records may be on their way to the sender and not judged yet.
    case window(UInt32)
    /// Whether the receiver holds a log is to be said, or whether the centre does.
    case want([UInt8])
    /// A server's word that it holds a log.
    case holding([UInt8])
    /// The receiver is to give the sender some of what it may take from a counter.
    case rights([UInt8])
    /// The same request between servers that are not linked.
    case routedRights([UInt8])
    /// The sender is about to stop, and looks for a neighbour to take its counter rights.
    case stopping
    /// The response to `stopping`.
    case acceptsRights(Bool)
    /// Whether the sender may lack sales, and therefore wants `centreConfirmed`.
    case catchingUp(Bool)
    /// The counter scopes in which the sender has all that the centre had; nil for all of them.
    case centreConfirmed([Scope]?)
    /// What a server says of itself, and how many milliseconds ago it did.
    case report(age: UInt32, [UInt8])
    /// The sender pays for traffic on this link: both ends keep idle traffic low.
    case metered
    /// A report that has crossed a metered link, so the next one will take longer.
    case meteredReport(age: UInt32, [UInt8])
    /// How far the centre holds these logs, as far as the sender knows.
    case delivered([LogName: UInt64])
    /// The sender does not serve the receiver's site: the certificates of servers that do.
    case referral([[UInt8]])
    /// Part of a call between central servers.
    case relay(RelayFrame)
    /// The receiver is to send part of its log again, with the superseded records that carry keys.
    case backfill(LogName, ClosedRange<UInt64>)
    /// The receiver is to store a `RequestFence`, and respond with the same number.
    case fence(UInt64, [UInt8])
    /// Whether the fence is on the sender's disk.
    case fenced(UInt64, Bool)
    /// Where a server listens in the networks of its site.
    case addresses(NodeID, [Address])
    /// A type of a later version that may be skipped.
    case unknown(UInt8)

    /// The number of a ping that does not overtake records, so its pong proves that they arrived.
    package static let orderedPing: UInt64 = 0

    /// Most logs in one `delivered` message.
    package static let deliveredMax = 256
    /// The most scopes in `centreConfirmed`.
    package static let confirmedMax: Int = 1024

    /// Most certificates in a referral.
    package static let referralsMax = 8

    /// Most entries of an `addresses` message.
    package static let addressesMax: Int = 3

    /// The first byte of a `relay` message, which bypasses the engine.
    package static let relayTag = Tag.relay.rawValue

    /// Why a key is not handed out.
    package enum KeyRefusal: UInt8, Sendable {
        /// No key of that name is kept for the sender.
        case notKept = 1
        /// An operator has to allow it.
        case operatorsWord = 2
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
        case want = 60
        case holding = 62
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
    }

    /// The type byte and the fields.
    package var encoded: [UInt8] {
        var writer = WireWriter()
        switch self {
        case .ping(let number): Self.put(&writer, .ping) { $0.u64(number) }
        case .pong(let number): Self.put(&writer, .pong) { $0.u64(number) }
        case .goodbye: Self.put(&writer, .goodbye) { _ in }
        case .syncTurn(let turn): Self.put(&writer, .syncTurn) { $0.append(turn) }
        case .syncAnswer(let turn): Self.put(&writer, .syncAnswer) { $0.append(turn) }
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
        case .deposited(let name): Self.put(&writer, .deposited) { $0.append(name) }
        case .wantKey(let name): Self.put(&writer, .wantKey) { $0.append(name) }
        case .key(let key): Self.put(&writer, .key) { $0.append(key) }
        case .noKey(let reason): Self.put(&writer, .noKey) { $0.u8(reason.rawValue) }
        case .window(let count): Self.put(&writer, .window) { $0.u32(count) }
        case .want(let bytes): Self.put(&writer, .want) { $0.append(bytes) }
        case .holding(let bytes): Self.put(&writer, .holding) { $0.append(bytes) }
        case .catchingUp(let value): Self.put(&writer, .catchingUp) { $0.u8(value ? 1 : 0) }
        case .centreConfirmed(let scopes):
            Self.put(&writer, .centreConfirmed) { writer in
                guard let scopes else { return }
                writer.count(scopes.count)
                for scope in scopes { writer.scope(scope) }
            }
        case .stopping: Self.put(&writer, .stopping) { _ in }
        case .acceptsRights(let does): Self.put(&writer, .acceptsRights) { $0.u8(does ? 1 : 0) }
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

    /// Decodes the envelope; the bytes of turns, records and certificates are decoded where they
    /// are used.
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
        case .want: self = .want(try reader.take(reader.left))
        case .catchingUp: self = .catchingUp(try reader.boolean("catching up"))
        case .centreConfirmed where reader.left == 0: self = .centreConfirmed(nil)
        case .centreConfirmed:
            let count: Int = try reader.count("scopes", limit: Self.confirmedMax)
            self = .centreConfirmed(
                try (0..<count).map { _ throws(WireError) in try reader.scope() })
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
        case .holding: self = .holding(try reader.take(reader.left))
        case .noKey:
            guard let reason = KeyRefusal(rawValue: try reader.u8()) else {
                throw .invalid("reason")
            }
            self = .noKey(reason)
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
        var list: [Address] = []
        for _ in 0..<(try count("addresses", limit: LinkMessage.addressesMax)) {
            let text = String(decoding: try short(), as: UTF8.self)
            guard let address = Address(text), address.description == text else {
                throw .invalid("address")
            }
            list.append(address)
        }
        return list
    }

    fileprivate mutating func boolean(_ name: String) throws(WireError) -> Bool {
        let byte: UInt8 = try u8()
        guard byte <= 1 else { throw .invalid(name) }
        return byte == 1
    }

    fileprivate mutating func certificates(limit: Int) throws(WireError) -> [[UInt8]] {
        var list: [[UInt8]] = []
        for _ in 0..<(try count("certificates", limit: limit)) {
            list.append(try medium("certificate", limit: Certificate.byteCountMax))
        }
        return list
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
