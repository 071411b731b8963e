// SPDX-License-Identifier: Apache-2.0

import MeshCore
@testable import MeshEngine
import MeshLink
import MeshMembership
import MeshStore
import MeshTesting
import MeshTrust
import Testing

/// An enrolment ticket can require that an operator approves the new server before it joins.
/// `unapproved` and `approved` are that server's certificate before and after; `own` is the centre.
@Suite struct `A server that awaits approval` {
    private let mesh: TestMesh
    private let own: Certificate
    private let unapproved: Certificate
    private let approved: Certificate

    init() throws {
        mesh = try TestMesh()
        own = mesh.identity("centre", site: "hq", central: true).certificate
        unapproved = mesh.identity("till", needsApproval: true).certificate
        approved = unapproved.approved(by: mesh.enrol, in: mesh.root.meshID)
    }

    private func looksUpCertificates(_ effects: [Effect], _ node: NodeID) -> Bool {
        effects.contains { if case .store(.findCertificates(_, node)) = $0 { true } else { false } }
    }

    @Test func `gets no link or membership, and is reported to the operator once`() {
        var harness = EngineHarness(own)
        let (id, effects) = harness.link(unapproved, dialled: false)
        #expect(effects.sent.isEmpty)
        #expect(looksUpCertificates(effects, unapproved.node))
        #expect(harness.engine.peers.isEmpty)
        #expect(harness.engine.membership.member(unapproved.node) == nil)
        #expect(harness.engine.approvals.waiting(harness.now).map(\.certificate) == [unapproved])
        let afterLookup = harness.step(.certificatesFound(id, []))
        #expect(afterLookup.closed == [id])
        #expect(afterLookup.sent.isEmpty)
        // Its messages are dropped and counted as late.
        _ = harness.step(.message(id, LinkMessage.ping(1).encoded))
        #expect(harness.engine.counters[.messageLate] == 1)
        _ = harness.step(.linkDown(id, reason: .transport("")))
        let (_, reconnectEffects) = harness.link(unapproved, dialled: false)
        let logEntries = (effects + reconnectEffects).filter {
            if case .log(.waitsForApproval, _) = $0 { true } else { false }
        }
        #expect(logEntries.count == 1)
    }

    @Test func `receives its approved certificate from a peer, and then becomes a member`() {
        var harness = EngineHarness(own)
        let (id, _) = harness.link(unapproved, dialled: false)
        let effects = harness.step(.certificatesFound(id, [approved.encoded]))
        #expect(effects.sent.map(\.message) == [.certificate(approved.encoded)])
        #expect(effects.closed == [id])
        let (_, approvedLinkEffects) = harness.link(approved, dialled: false)
        #expect(approvedLinkEffects.closed.isEmpty)
        #expect(harness.engine.membership.member(unapproved.node)?.state == .alive)
        #expect(harness.engine.approvals.waiting(harness.now).isEmpty)
    }

    @Test func `sends nothing, and accepts only its approval or a revocation`() {
        var harness = EngineHarness(unapproved)
        let (id, effects) = harness.link(own, dialled: true)
        #expect(effects.sent.isEmpty)
        #expect(effects.closed.isEmpty)
        #expect(harness.engine.peers.isEmpty)
        let onCertificate = harness.step(
            .message(id, LinkMessage.certificate(approved.encoded).encoded))
        #expect(
            onCertificate.contains {
                if case .saveApproval(approved.encoded) = $0 { true } else { false }
            }
        )
        let onRevocation = harness.step(.message(id, LinkMessage.revocation([7]).encoded))
        #expect(
            onRevocation.contains {
                if case .store(.verifyRevocation(id, [7])) = $0 { true } else { false }
            })
        #expect(harness.step(.message(id, LinkMessage.commits([]).encoded)).isEmpty)
        #expect(harness.engine.counters[.messageLate] == 1)
    }

    @Test func `closes idle connections and those with other unapproved servers`() {
        var harness = EngineHarness(unapproved)
        let (id, _) = harness.link(own, dialled: true)
        let other = mesh.identity("kiosk", needsApproval: true).certificate
        let (unapprovedLink, effects) = harness.link(other, dialled: false)
        #expect(effects.closed == [unapprovedLink])
        #expect(harness.wait(12).closed.contains(id))
    }

    @Test func `backs off to two dials a minute`() {
        var harness = EngineHarness(unapproved, seeds: ["h:7374"])
        #expect((4...8).contains(harness.countDials(own, seconds: 60)))
        #expect((6...15).contains(harness.countDials(own, seconds: 300)))
    }

    @Test func `cannot fill the approval queue with identities from one ticket`() {
        var harness = EngineHarness(own)
        func connect(_ certificate: Certificate) {
            let (id, _) = harness.link(certificate, dialled: false)
            _ = harness.step(.certificatesFound(id, []))
            _ = harness.step(.linkDown(id, reason: .transport("")))
        }
        for _ in 0..<20 {
            connect(
                mesh.identity("till", serial: unapproved.ticket.serial, needsApproval: true)
                    .certificate)
        }
        #expect(harness.engine.approvals.waiting(harness.now).count == ApprovalQueue.perTicketMax)
        #expect(
            harness.engine.counters[.approvalsOverLimit] == 20 - UInt64(ApprovalQueue.perTicketMax))
        let other = mesh.identity("kiosk", needsApproval: true).certificate
        connect(other)
        #expect(harness.engine.approvals.waiting(harness.now).contains { $0.certificate == other })
        _ = harness.wait(601)
        #expect(harness.engine.approvals.waiting(harness.now).isEmpty)
    }

    @Test func `is rejected once its ticket is revoked`() {
        var harness = EngineHarness(own)
        let document = Revocation(
            of: .zero, created: 1, reason: "", cutoffs: [], serials: [unapproved.ticket.serial],
            key: mesh.revoke, mesh: mesh.root.meshID)
        _ = harness.step(.revoked([document]))
        let (id, effects) = harness.link(unapproved, dialled: false)
        #expect(effects.sent.map(\.message) == [.revocation(document.encoded)])
        #expect(effects.closed == [id])
        #expect(harness.engine.approvals.waiting(harness.now).isEmpty)
    }
}

@Suite struct `A fingerprint` {
    @Test func `matches regardless of hyphens, case and spaces, but only in full`() throws {
        let mesh = try TestMesh()
        let fingerprint = mesh.identity("till", needsApproval: true).certificate.fingerprint
        let text = "\(fingerprint)"
        // The text has four hyphens.
        #expect(text.count == Fingerprint.characterCount + 4)
        #expect(fingerprint.matches(text))
        #expect(fingerprint.matches(" " + text.uppercased().replacing("-", with: " ")))
        #expect(!fingerprint.matches(String(text.dropLast())))
        #expect(!fingerprint.matches(""))
        let other = mesh.identity("till", needsApproval: true).certificate.fingerprint
        #expect(!other.matches(text))
    }
}
