// SPDX-License-Identifier: Apache-2.0

import MeshReplication
import MeshStore
import MeshTesting
import MeshTrust
import Testing

@testable import Mesh

/// An inquiry is a request from an operator that is delivered to a server through the store.
///
/// Rights are the amount that a server may subtract from a bounded counter. The topic `.rights`
/// only reads them. `.releaseRights` reassigns them, so it must not take effect long after it was
/// sent.
@Suite struct InquiryTests {
    @Test(arguments: [Inquiry.Topic.releaseRights, .restart, .pairing, .leave, .rights])
    func `only an action expires, after five minutes`(topic: Inquiry.Topic) async throws {
        let mesh = try TestMesh()
        let centre = mesh.identity("c", site: "hq", central: true)
        let store: Store = try mesh.store(centre)
        defer { store.close() }
        let inquiries = Inquiries(writer: store.writer)
        try await inquiries.send(Inquiry(number: 1, topic, subject: "b"), to: centre.certificate)
        // A negative correction moves the store's clock forward, here by 299 s and then 301 s.
        store.writer.correctClock(by: -299_000)
        #expect(try inquiries.pending().count == 1)
        store.writer.correctClock(by: -301_000)
        #expect(try inquiries.pending().isEmpty == (topic != .rights))
    }
}
