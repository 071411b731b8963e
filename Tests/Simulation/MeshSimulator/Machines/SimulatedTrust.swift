// SPDX-License-Identifier: Apache-2.0

internal import MeshContent
internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules
internal import MeshStore
internal import MeshTrust

/// Derives a mesh's keys from a seed, and signs tickets and documents as an operator would.
final class SimulatedTrust {
    private(set) var root: RootDocument
    private(set) var secrets: MeshSecrets
    private let roots: [SigningKey]
    private var enrolKey: SigningKey
    private let revokeKey: SigningKey
    /// The hashes of everything that the enrolment keys have signed, for a rotation's allowlist.
    private var signed: Set<Digest> = []
    private var random: SeededGenerator
    /// Serves as the tickets' timestamp, so that each is newer than the one before.
    private var ticketCount: UInt64 = 0

    init(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        enrolKey = SigningKey(seed: Self.bytes(&random))
        roots = (0..<3).map { _ in SigningKey(seed: Self.bytes(&random)) }
        revokeKey = SigningKey(seed: Self.bytes(&random))
        root = RootDocument(
            name: "simulated", created: 1_700_000_000_000, threshold: 2, roots: roots,
            enrol: [enrolKey.publicKey.id],
            revoke: [revokeKey.publicKey.id])
        secrets = MeshSecrets(MeshSecret(epoch: 1, value: Self.bytes(&random)))
        self.random = random
    }

    static func address(_ host: String) -> Address {
        guard let address = Address(host: host, port: 7374) else {
            preconditionFailure("'\(host)' is no host")
        }
        return address
    }

    static func bytes(_ random: inout SeededGenerator) -> Bytes32 {
        Blake2b.hash((0..<16).map { _ in UInt8(truncatingIfNeeded: random.next()) }).bytes
    }

    /// Signs the revocation of a node whose logs end at `cutoffs`.
    ///
    /// A small `cutoffsMax` splits it into several documents, as for a server with many logs.
    func revocations(of certificate: Certificate, cutoffs: [Revocation.Cutoff], cutoffsMax: Int = 3)
        -> [Revocation]
    {
        Revocation.parts(of: cutoffs, reason: "simulated", countMax: cutoffsMax).map { share in
            Revocation(
                of: certificate.node, created: 1_700_000_000_000, reason: "simulated",
                span: share.span,
                cutoffs: share.cutoffs, serials: [certificate.ticket.serial], key: revokeKey,
                mesh: root.meshID)
        }
    }

    func identity(
        _ name: String, site: String, isCentral: Bool, seeds: [String], needsApproval: Bool = false
    ) -> DataDirectory.Identity {
        let node = SigningKey(seed: Self.bytes(&random))
        let link = AgreementKey(secret: Self.bytes(&random))
        return identity(
            name, site: site, isCentral: isCentral, seeds: seeds, needsApproval: needsApproval,
            node, link: link)
    }

    func policy(
        _ policy: NamespacePolicy, of namespace: String, retention: Retention = .forever,
        created: UInt64
    ) -> PolicyDocument {
        let document = PolicyDocument(
            of: namespace, policy, retention: retention, created: created, key: enrolKey,
            mesh: root.meshID)
        signed.insert(Allowlist.entry(of: document.body, for: .definition))
        return document
    }

    /// The enrolment key also serves as the publisher's.
    func sign(_ release: Release) -> SignedRelease {
        let delegation = PublisherDelegation(
            channel: release.channel, epoch: release.number.epoch, threshold: 1,
            keys: [enrolKey.publicKey.id], root: root, signers: Array(roots.prefix(2)))
        return SignedRelease(
            release, delegation: delegation, mesh: root.meshID, signers: [enrolKey])
    }

    func fleetChange(_ setting: FleetChange.Setting, created: UInt64) -> FleetChange {
        let change = FleetChange(setting, created: created, key: enrolKey, mesh: root.meshID)
        signed.insert(Allowlist.entry(of: change.document.body, for: .fleet))
        return change
    }

    func approve(_ certificate: Certificate) -> Certificate {
        signed.insert(Allowlist.entry(of: certificate.fingerprint.hash.array, for: .approval))
        return certificate.approved(by: enrolKey, in: root.meshID)
    }

    func nextSecret() -> SecretDocument {
        let secret = MeshSecret(epoch: secrets.newest.epoch + 1, value: Self.bytes(&random))
        let change = SecretDocument(secret, key: enrolKey, mesh: root.meshID)
        signed.insert(Allowlist.entry(of: change.body, for: .secret))
        secrets = MeshSecrets(secrets.first, changes: secrets.changes + [change])
        return change
    }

    /// Replaces the enrolment key, and retains everything that it has signed but `ticket`.
    func rotate(withdrawing ticket: Ticket?) throws(TrustError) -> RootDocument {
        if let ticket { signed.remove(Allowlist.entry(of: ticket.body, for: .ticket)) }
        enrolKey = SigningKey(seed: Self.bytes(&random))
        root = try root.next(
            created: root.current.created + 1, threshold: 2, roots: roots.map(\.publicKey.id),
            enrol: [enrolKey.publicKey.id], revoke: [revokeKey.publicKey.id],
            allowlist: Allowlist(signed),
            signers: roots)
        return root
    }

    func erasure(of key: RecordKey, in scope: Scope, before: UInt64, context: Context) throws
        -> Erasure
    {
        try Erasure(
            of: [Erasure.Target(key: key, in: scope, mesh: root.meshID)], in: scope, before: before,
            cutoffs: context, key: enrolKey, mesh: root.meshID)
    }

    /// Enrols the same keys again under another name.
    func renamed(
        _ old: DataDirectory.Identity, _ name: String
    ) -> DataDirectory.Identity {
        let ticket = old.certificate.ticket
        return identity(
            name, site: ticket.site, isCentral: ticket.isCentral, seeds: old.seeds,
            needsApproval: false, old.nodeKey,
            link: old.linkKey)
    }

    private func identity(
        _ name: String, site: String, isCentral: Bool, seeds: [String], needsApproval: Bool,
        _ node: SigningKey,
        link: AgreementKey
    ) -> DataDirectory.Identity {
        let ticketKey = SigningKey(seed: Self.bytes(&random))
        ticketCount += 1
        let ticket = Ticket(
            key: ticketKey.publicKey.id,
            serial: Ticket.serial(
                milliseconds: ticketCount, random: Array(Self.bytes(&random).array.prefix(10))),
            site: site, node: name, isCentral: isCentral, groups: [],
            grants: isCentral ? Grant.central : Grant.edge(site: site, groups: []),
            needsApproval: needsApproval)
        signed.insert(Allowlist.entry(of: ticket.body, for: .ticket))
        let file = TicketFile(
            root: root, enrol: enrolKey, secrets: secrets, ticketSeed: ticketKey.seed,
            ticket: ticket,
            seeds: seeds)
        return DataDirectory.Identity(
            root: root, certificate: file.certificate(node: node, linkKey: link.publicKey),
            nodeKey: node, linkKey: link, secrets: secrets, seeds: seeds)
    }
}
