// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshContent
import MeshCore
import MeshCrypto
import MeshDiscovery
import MeshLink
import MeshMembership
import MeshReplication
import MeshRules
import MeshTrust

/// The fuzz targets for untrusted input, of which `FUZZ_TARGET` selects one.
///
/// None may trap, and accepted input must re-encode to the same bytes.
private let targets: [String: @Sendable ([UInt8]) -> Void] = [
    "json": { fuzzJSON($0) },
    "schema": { fuzzSchema($0) },
    "pattern": { fuzzPattern($0) },
    "beacon": { _ = try? Beacon(decoding: $0, mesh: .zero, key: { _ in .zero }) },
    "dns": { fuzzDNS($0) },
    "root": { bytes in
        if let root = try? RootDocument(decoding: bytes) { checkRoundTrip(root.encoded, bytes) }
    },
    "root-carried": { bytes in
        if let root = try? RootDocument(bundle: bytes) { checkRoundTrip(root.bundle, bytes) }
    },
    "honours": { bytes in
        if let allowlist = try? Allowlist(decoding: bytes) {
            checkRoundTrip(allowlist.encoded, bytes)
        }
    },
    "secret": { _ = try? SecretDocument(decoding: $0, root: FuzzFixture.root) },
    "amendment": { bytes in
        if let change = try? TokenAmendment(decoding: bytes) {
            checkRoundTrip(change.encoded, bytes)
        }
    },
    "delegation": { bytes in
        if let terms = try? Delegation(decoding: bytes) {
            checkRoundTrip(terms.encoded, bytes)
            let grants: [AppGrant] =
                terms.grants.prefix(8) + [AppGrant("_delegate:w")].compactMap { $0 }
            _ = terms.isAllowed(
                by: AppToken(name: "a", hash: terms.parent, expires: 0, grants: grants))
        }
        for text in [Base32.encode(bytes), String(decoding: bytes, as: UTF8.self)] {
            _ = SignedDelegation(secret: SignedDelegation.prefix + text)?.isSigned(in: .zero)
        }
    },
    "fleet-change": { bytes in
        if let change = try? FleetChange(verified: bytes) { checkRoundTrip(change.encoded, bytes) }
        _ = try? FleetChange(decoding: bytes, root: FuzzFixture.root)
    },
    "fleet-receipt": { bytes in
        if let receipt = try? FleetReceipt(decoding: bytes) {
            checkRoundTrip(receipt.encoded, bytes)
        }
    },
    "query": { fuzzQuery($0) },
    "ticket": { _ = try? TicketFile(text: String(decoding: $0, as: UTF8.self)) },
    "ticket-body": { bytes in
        if let ticket = try? Ticket(decodingBody: bytes) { checkRoundTrip(ticket.body, bytes) }
    },
    "certificate": { _ = try? Certificate(decoding: $0, root: FuzzFixture.root) },
    "revocation": { _ = try? Revocation(decoding: $0, root: FuzzFixture.root) },
    "link-message": { bytes in
        guard let message = try? LinkMessage(decoding: bytes) else { return }
        if case .unknown = message { return }
        checkRoundTrip(message.encoded, bytes)
    },
    "link": { bytes in
        var machine = LinkMachine(
            identity: FuzzFixture.link, isInitiator: false, expecting: nil,
            ephemeral: AgreementKey(secret: Blake2b.hash([1]).bytes))
        _ = try? machine.receive(bytes)
    },
    "packed": { bytes in
        guard let codec = Zstd() else { return }
        var compression = MessageCompressor(codec)
        let known = [15, 1, 97] + [UInt8](repeating: 7, count: 200)
        precondition(
            (try? compression.decompress(compression.compress(known))) == known, "read as written")
        _ = try? compression.decompress([57, 2] + bytes)
        _ = try? compression.decompress([57] + bytes)
    },
    "multiplexed": { bytes in
        var multiplexer = Multiplexer(salt: Salt([1]), codec: Zstd())
        let now = Instant(nanoseconds: 0)
        multiplexer.send([38] + bytes + bytes)
        for message in bytes.split(separator: 255) {
            _ = multiplexer.next(now: now)
            _ = try? multiplexer.receive(Array(message), now: now)
        }
    },
    "table": { TableFuzz.run($0) },
    "backup": { BackupFuzz.run($0) },
    "bundle": { BundleFuzz(member: FuzzFixture.link, key: FuzzFixture.key).file($0) },
    "bundle-part": { BundleFuzz(member: FuzzFixture.link, key: FuzzFixture.key).part($0) },
    "record": { bytes in
        if let record = try? Record(decoding: bytes) { checkRoundTrip(record.encoded, bytes) }
    },
    "commit-header": { bytes in
        if let header = try? CommitHeader(decoding: bytes) { checkRoundTrip(header.encoded, bytes) }
    },
    "commits": { bytes in
        guard let message = try? CommitsMessage(decoding: bytes) else { return }
        checkRoundTrip(message.encoded, bytes)
        for commit in message.commits { _ = commit.verifiedIDs(in: .zero) }
    },
    "policy": { bytes in
        if let policy = try? NamespacePolicy(decoding: bytes) {
            checkRoundTrip(policy.encoded, bytes)
        }
        if let list = try? PurgeList(decoding: bytes) { checkRoundTrip(list.encoded, bytes) }
        if let claim = try? RelistRequest(decoding: bytes) { checkRoundTrip(claim.encoded, bytes) }
        if let copy = try? RecordCopy(decoding: bytes) { checkRoundTrip(copy.encoded, bytes) }
        if let document = try? PolicyDocument(verified: bytes) {
            checkRoundTrip(document.encoded, bytes)
        }
    },
    "erasure": { fuzzErasure($0) },
    "erasure-receipt": { bytes in
        if let receipt = try? ErasureReceipt(decoding: bytes) {
            checkRoundTrip(receipt.encoded, bytes)
        }
    },
    "turn": { bytes in
        if let turn = try? SyncMessage(decoding: bytes) { checkRoundTrip(turn.encoded, bytes) }
    },
    "barrier-probe": { bytes in
        if let probe = try? Probe(decoding: bytes) { checkRoundTrip(probe.encoded, bytes) }
    },
    "barrier-reply": { bytes in
        guard let reply = try? ProbeReply(decoding: bytes) else { return }
        checkRoundTrip(reply.encoded, bytes)
        _ = reply.isAuthentic(in: .zero)
    },
    "probe": { bytes in
        // Decoding skips unknown kinds of gossip, so compare values instead of bytes.
        guard let message = try? ProbeMessage(decoding: bytes) else { return }
        precondition((try? ProbeMessage(decoding: message.encoded)) == message, "read as written")
    },
    "membership": { bytes in
        let start = Instant(nanoseconds: 0)
        var members = FuzzFixture.members
        members.receive(bytes, from: "h", now: start)
        guard let message = try? ProbeMessage(decoding: bytes) else { return }
        for gossip in message.rumours {
            members.receiveRumour(gossip, from: FuzzFixture.author.node, start)
        }
        for second in 1...20 { members.tick(start.advanced(by: .seconds(second))) }
        _ = members.gateway
        _ = members.takeEffects()
    },
    "engine": { bytes in
        var script = EngineScript(bytes)
        script.run()
    },
    "manifest": { bytes in
        if let manifest = try? Manifest(decoding: bytes) {
            checkRoundTrip(manifest.encoded, bytes)
            let halves: [Manifest.File] = manifest.files.map {
                let chunks: [Manifest.Chunk] = Array($0.chunks.suffix($0.chunks.count / 2))
                return Manifest.File(path: $0.path + ".1", isExecutable: false, chunks: chunks)
            }
            let old = Layout(Manifest(channel: manifest.channel, files: halves))
            _ = DeltaPlanner.plan(from: old, to: Layout(manifest))
        }
    },
    "release": { bytes in
        if let release = try? Release(decoding: bytes) { checkRoundTrip(release.encoded, bytes) }
        _ = try? SignedRelease(decoding: bytes, root: FuzzFixture.root)
    },
    "content": { bytes in
        if let message = try? ContentMessage(decoding: bytes) {
            checkRoundTrip(message.encoded, bytes)
            if case .give(_, .patch(let patch, _)) = message {
                _ = DeltaCodec.apply(patch, to: [UInt8](repeating: 1, count: 999), byteCount: 999)
            }
        }
        _ = try? ChannelProgress.decode(bytes)
    },
    "patch": { bytes in
        let (base, new) = (
            Array(bytes.prefix(bytes.count / 2)), Array(bytes.suffix(bytes.count / 2))
        )
        var patch: [UInt8] = DeltaCodec.patch(from: base, to: new, limit: new.count + 512) ?? []
        checkRoundTrip(DeltaCodec.apply(patch, to: base, byteCount: new.count) ?? [], new)
        guard let position = bytes.first, let value = bytes.last, !patch.isEmpty else { return }
        patch[Int(position) % patch.count] = value
        _ = DeltaCodec.apply(patch, to: base, byteCount: new.count)
    },
    "session": { bytes in
        var session = SyncSession(role: .responder, salt: Salt([1])) { _ in true }
        guard let turn = try? SyncMessage(decoding: bytes) else { return }
        _ = try? session.receive(turn, FuzzFixture())
        _ = try? session.receive(turn, FuzzFixture())
    },
]

/// The fuzzer cannot produce signatures, so this also decodes without verifying them.
private func fuzzErasure(_ bytes: [UInt8]) {
    _ = try? Erasure(decoding: bytes, root: FuzzFixture.root)
    guard let erasure = try? Erasure(verified: bytes) else { return }
    let signed = try? Erasure(
        of: erasure.targets, in: erasure.scope, before: erasure.before, cutoffs: erasure.cutoffs,
        key: FuzzFixture.key, mesh: .zero)
    checkRoundTrip(signed?.body ?? [], erasure.body)
    _ = ErasureSet([erasure], of: erasure.scope, mesh: .zero).firstSurvivingStamp(of: erasure.key)
}

private func checkRoundTrip(_ written: [UInt8], _ read: [UInt8]) {
    precondition(written == read, "accepted input re-encodes to different bytes")
}

/// A fixed mesh and record index, for the targets that need them.
private struct FuzzFixture: RecordIndex {
    static let scope = Scope(namespace: "a", audience: .all)
    static let author = Author(
        node: NodeID(Blake2b.hash([1]).bytes), generation: WriterGeneration(1))
    static let key = SigningKey(seed: Blake2b.hash([9]).bytes)
    static let root = RootDocument(
        name: "fuzz", created: 0, threshold: 1, roots: [key], enrol: [key.publicKey.id],
        revoke: [key.publicKey.id])
    static let link: LinkIdentity = {
        let agreement = AgreementKey(secret: Blake2b.hash([3]).bytes)
        let secret = MeshSecret(epoch: 1, value: Blake2b.hash([4]).bytes)
        let ticket = Ticket(
            key: key.publicKey.id, serial: [UInt8](repeating: 0, count: 16), site: "s", node: "n",
            isCentral: true, groups: [], grants: Grant.central)
        let file = TicketFile(
            root: root, enrol: key, secrets: MeshSecrets(secret), ticketSeed: key.seed,
            ticket: ticket, seeds: [])
        return LinkIdentity(
            certificate: file.certificate(node: key, linkKey: agreement.publicKey), key: agreement,
            root: root, secrets: MeshSecrets(secret), version: "1")
    }()

    static let members: Membership = {
        var members = Membership(
            .init(key: key, mesh: .zero, site: "s", isCentral: true),
            incarnation: Incarnation(1), port: 1, seed: 1, now: Instant(nanoseconds: 0))
        let peer = author.node
        let now = Instant(nanoseconds: 0)
        members.admit(peer, site: "s", isCentral: false, now: now)
        members.admit(NodeID(Blake2b.hash([2]).bytes), site: "t", isCentral: false, now: now)
        members.setKeys(peer, sends: .zero, receives: .zero)
        members.linked(peer, host: "h", now: now)
        return members
    }()

    func scopes() -> [Scope] { [Self.scope] }
    func trie(of scope: Scope) -> AuthorTrie {
        AuthorTrie([LogState(author: Self.author, frontier: 5000, root: Blake2b.hash([2]))])
    }
    func children(of author: Author, in scope: Scope, level: Int, index: UInt64) -> [Digest] {
        [Digest](repeating: Blake2b.hash([UInt8(level & 255)]), count: 16)
    }
    func liveBits(of author: Author, in scope: Scope, leaf: UInt64) -> LeafBits { LeafBits(leaf) }
}

private let chosen: @Sendable ([UInt8]) -> Void = {
    let name = ProcessInfo.processInfo.environment["FUZZ_TARGET"] ?? ""
    guard let target = targets[name] else { preconditionFailure("FUZZ_TARGET names no target") }
    try? Sodium.start()
    return target
}()

/// What libFuzzer calls with each input.
@_cdecl("LLVMFuzzerTestOneInput")
public func fuzzOne(_ start: UnsafePointer<UInt8>, _ count: Int) -> CInt {
    chosen(Array(UnsafeBufferPointer(start: start, count: count)))
    return 0
}
