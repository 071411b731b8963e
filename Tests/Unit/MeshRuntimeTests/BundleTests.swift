// SPDX-License-Identifier: Apache-2.0

import MeshBundle
import MeshCore
import MeshReplication
import MeshRules
import MeshRuntime
import MeshStore
import MeshTesting
import MeshTrust
import Testing

@Suite struct `A bundle` {
    private let mesh: TestMesh
    private let centre: Store
    private let shop: Store
    private let runtime: NodeRuntime
    private let menu: Scope = Scope(namespace: "menu", audience: .all)

    init() async throws {
        mesh = try TestMesh()
        centre = try await mesh.centre([
            "menu": .menu,
            "prices": NamespacePolicy(audience: .site, writers: .any, merge: .register),
        ])
        shop = try mesh.store(mesh.identity("a"))
        runtime = NodeRuntime(store: shop, scheduler: RecordingScheduler(), marker: MemoryMarker())
        try centre.reader.certificates.add(shop.reader.identity.certificate)
        try await centre.put(menu, "soup", "4")
    }

    private func export(from store: Store, to site: String = "s1") throws -> [UInt8] {
        var file: [UInt8] = []
        let addressee = try BundleAddressee(site: site, isNewServer: false, in: store.reader)
        var exporter = try BundleExporter(from: store.reader, to: addressee) { file += $0 }
        try exporter.writeRecords()
        try exporter.finish(manifests: [])
        return file
    }

    private func parts(of file: [UInt8], as reader: DataDirectory.Identity? = nil) throws
        -> [BundlePart]
    {
        let reader: DataDirectory.Identity = reader ?? shop.reader.identity
        var decoder = BundleDecoder(
            root: reader.root, linkKey: reader.linkKey, secrets: reader.secrets)
        var parts: [BundlePart] = []
        decoder.append(file)
        while let part = try decoder.next()?.part { parts.append(part) }
        try decoder.finish()
        return parts
    }

    /// Imports parts at the shop, under a header and the signatures of `writer`.
    private func load(_ parts: some Sequence<BundlePart>, by writer: DataDirectory.Identity) throws
        -> BundleImporter
    {
        var encoder = try BundleEncoder(
            for: [.anyMember(mesh.secret)], in: mesh.root.meshID, key: writer.nodeKey)
        var importer: BundleImporter = runtime.makeBundleImporter()
        let header: BundlePart = .header(
            root: mesh.root.bundle, certificate: writer.certificate.encoded, site: "s1")
        for part in [header] + parts.dropFirst() { _ = try importer.read(encoder.encode(part)) }
        try importer.finish()
        return importer
    }

    @Test func `does not mention another site's scopes`() async throws {
        try await centre.put(Scope(namespace: "prices", audience: .site("rival")), "soup", "3")
        let plain: [UInt8] = try parts(of: export(from: centre)).flatMap(\.encoded)
        #expect(plain.contains(Array("menu".utf8)))
        #expect(!plain.contains(Array("rival".utf8)))
    }

    @Test func `opens at each server of the site, but not at a replaced one or a ticket's copy`()
        throws
    {
        let neighbour: DataDirectory.Identity = mesh.identity("b")
        let successor: DataDirectory.Identity = mesh.identity("a")
        let copy: DataDirectory.Identity = mesh.identity(
            "b", serial: neighbour.certificate.ticket.serial)
        for server in [neighbour, successor, copy] {
            try centre.reader.certificates.add(server.certificate)
        }
        let file: [UInt8] = try export(from: centre)
        #expect(try parts(of: file, as: neighbour) == parts(of: file, as: successor))
        #expect(throws: BundleError.noKey) { try parts(of: file) }
        #expect(throws: BundleError.noKey) { try parts(of: file, as: copy) }
        #expect(throws: BundleError.otherMesh) {
            try parts(of: file, as: TestMesh(seed: 1).identity("a"))
        }
    }

    @Test func `ends a first fill only if every listed record has arrived`() throws {
        let all: [BundlePart] = try parts(of: export(from: centre))
        let withoutMenu: [BundlePart] = all.filter {
            if case .commits(let message) = $0 { message.scope != menu } else { true }
        }
        let partial: BundleImporter = try load(withoutMenu, by: centre.reader.identity)
        #expect(!partial.endsFirstFill)
        #expect(partial.problems.count == 1 && partial.problems[0].contains("menu@all"))
        let whole: BundleImporter = try load(all, by: centre.reader.identity)
        #expect(whole.endsFirstFill && whole.problems.isEmpty && whole.records == 1)
    }

    @Test func `from another shop ends no first fill`() throws {
        let importer: BundleImporter = try load(
            parts(of: export(from: centre)), by: mesh.identity("c", site: "s2"))
        #expect(importer.records == 1 && !importer.endsFirstFill)
    }

    @Test func `from a centre that is catching up ends no first fill`() throws {
        centre.reader.accessScopes.start(isNewOrRestored: true, isEmpty: false)
        #expect(
            try !load(parts(of: export(from: centre)), by: centre.reader.identity).endsFirstFill)
    }

    @Test(arguments: [true, false], [true, false])
    func `confirms counters only where nobody can have sold`(
        isFirstStart: Bool, hasFormerServer: Bool
    ) throws {
        if isFirstStart { shop.reader.rights.apply(.firstStart) }
        for _ in 0..<(hasFormerServer ? 2 : 1) {
            try centre.reader.certificates.add(mesh.identity("b").certificate)
        }
        #expect(try load(parts(of: export(from: centre)), by: centre.reader.identity).endsFirstFill)
        #expect(shop.reader.rights.directory.isCatchingUp == (!isFirstStart || hasFormerServer))
    }
}
