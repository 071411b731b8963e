// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshCrypto
import Testing

@testable import MeshSimulator

@Suite struct `The transfer simulation` {
    @Test func `holds its invariants and gives the same trace for the same seed`() throws {
        try Sodium.start()
        let report = try TransferSimulation(seed: 1).run()
        let replay = try TransferSimulation(seed: 1).run()
        #expect(report.violation == nil)
        #expect(report.counts[.supersession] != nil)
        #expect(report.trace == replay.trace)
    }
}

@Suite struct `The transfer checker` {
    private let film = Data((0..<250).map { UInt8($0) })

    @Test func `counts edits and additions as new, but not renames`() {
        var checker = TransferChecker()
        let edited: Data = film.prefix(100) + Data([255, 255, 255]) + film.suffix(149)
        let releases: [TransferChecker.Files] = [["a": film], ["b": film], ["b": edited]]
        let newBytes: [Int] = releases.map { checker.published($0, to: "media") }
        #expect(newBytes == [250, 0, 3])
    }

    @Test(arguments: [0, 1]) func `allows the new bytes and the allowances`(excess: Int) {
        var checker = TransferChecker()
        checker.published(["a": film], to: "media")
        checker.interrupted("s1")
        let allowances: Int = TransferChecker.releaseBytes + TransferChecker.slackBytes
        checker.count(film.count + allowances + excess, for: "s1")
        checker.endRound()
        #expect((checker.violation == nil) == (excess == 0))
    }

    @Test func `finds a stale server and a mixture of releases`() throws {
        let manager = FileManager.default
        let root = manager.temporaryDirectory.path + "/checker-\(UUID().uuidString)"
        let tree = "\(root)/media/releases/1.1"
        try manager.createDirectory(atPath: tree, withIntermediateDirectories: true)
        defer { try? manager.removeItem(atPath: root) }
        try manager.createSymbolicLink(atPath: "\(root)/media/active", withDestinationPath: tree)
        try film.write(to: URL(filePath: "\(tree)/a"))
        var checker = TransferChecker()
        checker.published(["a": film], to: "media")
        checker.inspect(root, of: "till")
        #expect(checker.violation == nil && checker.staleChannel(in: root) == nil)

        checker.published(["b": film], to: "media")
        #expect(checker.staleChannel(in: root) == "media")
        try film.write(to: URL(filePath: "\(tree)/b"))
        checker.inspect(root, of: "till", rereads: true)
        #expect(checker.violation == "till serves other files than those of media 1")
    }
}
