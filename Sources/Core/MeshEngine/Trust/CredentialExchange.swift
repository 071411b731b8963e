// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshLink
internal import MeshTrust

/// Exchanges certificates, revocations and changes of the mesh's secret with peers.
///
/// The host verifies each document. That costs signature checks, so every link has quotas.
struct CredentialExchange {
    private struct State {
        var certificates: CertificateRequests = CertificateRequests()
        var revocationsReceived: Int = 0
        var secretsReceived: Int = 0
    }

    private let limits: EngineLimits
    private let secretChanges: [SecretDocument]
    private var states: [LinkID: State] = [:]

    init(secretChanges: [SecretDocument] = [], limits: EngineLimits) {
        self.secretChanges = secretChanges
        self.limits = limits
    }

    var isOverLimit: Bool {
        states.values.contains { $0.certificates.openLookups > limits.certificateLookups }
    }

    /// Has the peer's certificate stored, and sends the changes of the secret that it has missed.
    mutating func add(_ link: Link, _ out: inout Output) {
        states[link.id] = State()
        // Expect two: the peer's own, and that of any other server that used this server's ticket.
        states[link.id]?.certificates.expect(link.node, atMost: 2)
        receive(certificate: link.certificate.encoded, on: link.id, &out)
        for change in secretChanges where change.secret.epoch > link.peer.epoch {
            out.send(.secret(change.encoded), to: link.id)
        }
    }

    mutating func remove(_ id: LinkID) { states[id] = nil }

    mutating func requestCertificate(of node: NodeID, on id: LinkID, _ out: inout Output) {
        states[id]?.certificates.expect(node, atMost: Certificate.perNodeMax)
        out.send(.wantCertificate(node), to: id)
    }

    mutating func cancelRequest(for node: NodeID, on id: LinkID) {
        states[id]?.certificates.cancel(node)
    }

    func awaitsCertificates(on id: LinkID) -> Bool { states[id]?.certificates.isWaiting ?? false }

    func hasReceivedCertificate(of node: NodeID, on id: LinkID) -> Bool {
        states[id]?.certificates.hasReceived(node) ?? false
    }

    mutating func receive(_ message: LinkMessage, on id: LinkID, _ out: inout Output) {
        switch message {
        case .certificate(let bytes): receive(certificate: bytes, on: id, &out)
        case .wantCertificate(let node): receive(requestFor: node, on: id, &out)
        case .revocation(let bytes): receive(revocation: bytes, on: id, &out)
        case .secret(let bytes): receive(secret: bytes, on: id, &out)
        default: out.count(.messageUnknown)
        }
    }

    /// Only as many certificates are verified as were requested.
    mutating func receive(certificate bytes: [UInt8], on id: LinkID, _ out: inout Output) {
        guard states[id]?.certificates.beginVerification() == true else {
            return out.count(.certificateUnasked)
        }
        out.request(.saveCertificate(id, bytes))
    }

    /// - Parameter certificate: nil if it was invalid.
    mutating func verified(_ certificate: Certificate?, on id: LinkID, _ out: inout Output) {
        states[id]?.certificates.endVerification(certificate?.node)
        if certificate == nil { out.count(.certificateRefused) }
    }

    mutating func receive(requestFor node: NodeID, on id: LinkID, _ out: inout Output) {
        guard states[id]?.certificates.beginLookup(limit: limits.certificateLookups) == true else {
            return out.count(.certificateOverLimit)
        }
        out.request(.findCertificates(id, node))
    }

    mutating func found(_ certificates: [[UInt8]], for id: LinkID, _ out: inout Output) {
        states[id]?.certificates.endLookup()
        for certificate in certificates { out.send(.certificate(certificate), to: id) }
    }

    mutating func receive(revocation bytes: [UInt8], on id: LinkID, _ out: inout Output) {
        guard let count = states[id]?.revocationsReceived, count < limits.revocationsPerLink else {
            return out.count(.revocationOverLimit)
        }
        states[id]?.revocationsReceived += 1
        out.request(.verifyRevocation(id, bytes))
    }

    mutating func receive(secret bytes: [UInt8], on id: LinkID, _ out: inout Output) {
        guard let count = states[id]?.secretsReceived, count < MeshSecrets.epochsMax else {
            return out.count(.secretOverLimit)
        }
        states[id]?.secretsReceived += 1
        out.emit(.saveMeshSecret(bytes))
    }
}
