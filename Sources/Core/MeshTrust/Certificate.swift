// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto

/// Binds a node's signing key and link key to a `Ticket`, its permission to join the mesh.
///
/// The ticket's key and the node's key both sign it, and an enrol key approves it if the ticket
/// requires that. It never expires. The format is in the article `TrustDocuments`.
///
/// It is an immutable class, so that a copy costs one retain.
package final class Certificate: Hashable, Sendable {
    /// Only this many of a node's newest certificates are retained.
    package static let perNodeMax = 8
    package static let byteCountMax = 2048

    /// The Ed25519 key that identifies the node and signs its records.
    package let node: NodeID
    /// The X25519 key that authenticates the node in link handshakes.
    package let linkKey: Bytes32
    package let ticket: Ticket
    /// False if a retired key signed the ticket and the root document's allowlist omits it.
    package let isTrusted: Bool
    package let fingerprint: Fingerprint
    /// The operator's approval; nil if it is pending or not required.
    package let approval: SignedDocument?
    package let encoded: [UInt8]
    /// Groups that fleet changes granted (true) or withdrew. Set by `FleetState`; not encoded.
    package let groupOverrides: [String: Bool]

    /// Makes a certificate on the new node itself, and signs it with the ticket and the node's key.
    package init(
        node: SigningKey, linkKey: Bytes32, ticket: Ticket, enrolKey: Bytes32,
        enrolSignature: Signature, ticketKey: SigningKey, mesh: MeshID
    ) {
        var writer = WireWriter()
        writer.append(node.publicKey.id)
        writer.append(linkKey)
        writer.medium(ticket.body)
        writer.append(enrolKey)
        writer.append(enrolSignature.bytes)
        let body = writer.bytes
        var envelope = WireWriter()
        envelope.medium(body)
        envelope.append(ticketKey.sign(body, for: .certificate, in: mesh).bytes)
        envelope.append(node.sign(body, for: .certificate, in: mesh).bytes)
        self.node = node.publicKey.node
        self.linkKey = linkKey
        self.ticket = ticket
        isTrusted = true
        fingerprint = Fingerprint(ofBody: body, in: mesh)
        approval = nil
        encoded = envelope.bytes
        groupOverrides = [:]
    }

    /// Checks that decoding may skip, so that a node can start with its own certificate and an
    /// operator can inspect one that awaits approval.
    package struct Waivers: OptionSet, Sendable {
        package let rawValue: UInt8

        package init(rawValue: UInt8) { self.rawValue = rawValue }

        /// Accepts a ticket or an approval that a retired key signed.
        package static let trustedKey = Waivers(rawValue: 1)
        /// Accepts a certificate that lacks a required approval.
        package static let approval = Waivers(rawValue: 2)
    }

    package var isApproved: Bool { approval != nil || !ticket.needsApproval }

    /// Whether this is the approved form of `pending`.
    package func completes(_ pending: Certificate) -> Bool {
        !pending.isApproved && isApproved && fingerprint == pending.fingerprint
    }

    /// Decodes a certificate and verifies its chain up to `root`.
    ///
    /// - Parameter waivers: the checks to skip. An invalid approval is always an error.
    package init(
        decoding bytes: [UInt8], root: RootDocument, waiving waivers: Waivers = []
    ) throws(TrustError) {
        let body: [UInt8]
        let approval: SignedDocument?
        let ticketBody: [UInt8]
        let enrolKey: Bytes32
        let signatures: (enrol: Signature, ticket: Signature, node: Signature)
        do throws(WireError) {
            guard bytes.count <= Self.byteCountMax else {
                throw .tooLong("certificate", bytes.count, limit: Self.byteCountMax)
            }
            var reader = WireReader(bytes)
            body = try reader.medium("certificate", limit: Self.byteCountMax)
            let ticketSignature = try reader.signature()
            let nodeSignature = try reader.signature()
            approval = try Self.approval(&reader)
            var fields = WireReader(body)
            node = try fields.bytes32()
            linkKey = try fields.bytes32()
            ticketBody = try fields.medium("ticket", limit: Self.byteCountMax)
            enrolKey = try fields.bytes32()
            signatures = (try fields.signature(), ticketSignature, nodeSignature)
            try fields.finish()
            ticket = try Ticket(decodingBody: ticketBody)
        } catch {
            throw .malformed("certificate", error)
        }
        let keys = (VerifyingKey(enrolKey), VerifyingKey(ticket.key), VerifyingKey(node))
        let status = root.status(of: enrolKey, as: .enrol, of: ticketBody, for: .ticket)
        guard let status else { throw .unknownEnrolKey }
        isTrusted = status == .trusted
        guard isTrusted || waivers.contains(.trustedKey) else { throw .retiredEnrolKey }
        guard keys.0.isValid, keys.1.isValid, keys.2.isValid else { throw .weakKey }
        let mesh = root.meshID
        guard keys.0.verify(signatures.enrol, of: ticketBody, for: .ticket, in: mesh) else {
            throw .badSignature("ticket")
        }
        guard keys.1.verify(signatures.ticket, of: body, for: .certificate, in: mesh),
            keys.2.verify(signatures.node, of: body, for: .certificate, in: mesh)
        else { throw .badSignature("certificate") }
        fingerprint = Fingerprint(ofBody: body, in: mesh)
        self.approval = approval
        encoded = bytes
        groupOverrides = [:]
        try validateApproval(by: root, waivers)
    }

    private static func approval(_ reader: inout WireReader) throws(WireError) -> SignedDocument? {
        guard reader.left > 0 else { return nil }
        return try SignedDocument(
            decoding: try reader.take(reader.left), name: "approval", limit: 32)
    }

    private func validateApproval(by root: RootDocument, _ waivers: Waivers) throws(TrustError) {
        guard let approval else {
            guard isApproved || waivers.contains(.approval) else { throw .notApproved }
            return
        }
        // Refuse an unnecessary approval too, so that a certificate has only its canonical forms.
        guard ticket.needsApproval, approval.body == fingerprint.hash.array else {
            throw .badSignature("approval")
        }
        let status = try approval.verify(
            "approval", .approval, by: .enrol, root: root, unknown: .unknownEnrolKey)
        guard status == .trusted || waivers.contains(.trustedKey) else { throw .retiredEnrolKey }
    }

    package func approved(by key: SigningKey, in mesh: MeshID) -> Certificate {
        precondition(ticket.needsApproval && approval == nil, "it must be awaiting approval")
        return Certificate(self, adding: fingerprint.approval(by: key, in: mesh), groups: [:])
    }

    private init(_ other: Certificate, adding approval: SignedDocument?, groups: [String: Bool]) {
        (node, linkKey, ticket) = (other.node, other.linkKey, other.ticket)
        (isTrusted, fingerprint) = (other.isTrusted, other.fingerprint)
        self.approval = approval ?? other.approval
        encoded = approval.map { other.encoded + $0.encoded } ?? other.encoded
        groupOverrides = groups
    }

    /// Whether the ticket or approval of a previously verified certificate was signed by a key that
    /// is now retired, and is not on the allowlist. Returns false for malformed bytes.
    package static func isRetired(_ bytes: [UInt8], root: RootDocument) -> Bool {
        var envelope = WireReader(bytes)
        guard let body = try? envelope.medium("certificate", limit: byteCountMax) else {
            return false
        }
        if (try? envelope.take(2 * Signature.byteCount)) != nil,
            let approval = try? approval(&envelope),
            root.status(of: approval.key, as: .enrol, of: approval.body, for: .approval)
                == .retired
        {
            return true
        }
        var fields = WireReader(body)
        // Skip the node ID and the link key.
        guard (try? fields.take(64)) != nil,
            let ticket = try? fields.medium("ticket", limit: byteCountMax),
            let key: Bytes32 = try? fields.bytes32()
        else { return false }
        return root.status(of: key, as: .enrol, of: ticket, for: .ticket) == .retired
    }

    package func allows(_ verb: Verb, _ scope: Scope) -> Bool {
        if case .group(let name) = scope.audience, let isMember = groupOverrides[name] {
            return isMember && verb != .govern
        }
        return ticket.grants.contains { $0.covers(verb, scope) }
    }

    /// The sites whose scopes the node may read; nil if its grants do not name them one by one.
    package var readableSites: Set<String>? {
        var sites: Set<String> = []
        for grant in ticket.grants where grant.verb == .read {
            guard let audience = grant.audience else { return nil }
            if case .site(let site) = audience { sites.insert(site) }
        }
        return sites
    }

    /// The ticket's groups after the overrides, ascending.
    package var groups: [String] {
        Set(ticket.groups + groupOverrides.keys).filter { groupOverrides[$0] ?? true }.sorted()
    }

    package func overriding(groups: [String: Bool]) -> Certificate {
        groups == groupOverrides ? self : Certificate(self, adding: nil, groups: groups)
    }

    package static func == (lhs: Certificate, rhs: Certificate) -> Bool {
        lhs.encoded == rhs.encoded && lhs.isTrusted == rhs.isTrusted
            && lhs.groupOverrides == rhs.groupOverrides
    }

    package func hash(into hasher: inout Hasher) {
        hasher.combine(fingerprint)
    }
}
