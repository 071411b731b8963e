// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshBasics
import MeshClient
import MeshContent
import MeshCore
import MeshCrypto

struct ContentImport: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "import",
        abstract: "Load an exported release into a server, which shares it with its site.",
        discussion: """
            Example:
              meshctl content import signage.release
            """)

    @Argument(help: "A file written by 'meshctl content export'.") var file: String
    @OptionGroup var connection: Connection

    func run() async throws {
        try Sodium.start()
        let handle: SystemFile
        do { handle = try SystemFile(file) } catch {
            throw Failure("cannot open \(file); check that it exists and is readable")
        }
        guard try readExactly(handle, 8) == ReleaseArchive.magic else {
            throw Failure("\(file) was not written by 'meshctl content export', or is corrupt")
        }
        let signed = try readLengthPrefixed(handle, SignedRelease.byteCountMax)
        let manifest = try readLengthPrefixed(handle, ContentSpecification.manifestBytesMax)
        let layout = Layout(try Manifest(decoding: manifest))
        let name = "\(Manifest.id(ofManifest: manifest))"
        let client = try connection.client()
        let missing = try await Publication.begin(client, signed: signed, manifest: manifest)
        let wanted = Set(try Publication.chunkIndices(missing, of: layout.chunks.count))
        let bar = ProgressBar("reading", of: layout.chunks.reduce(0) { $0 + UInt64($1.byteCount) })
        do {
            defer { bar.end() }
            for (index, chunk) in layout.chunks.enumerated() {
                let bytes = try readExactly(handle, Int(chunk.byteCount))
                if wanted.contains(index) {
                    try await client.sendChunks(name, [index..<(index + 1)], bytes: bytes)
                }
                bar.advance(by: bytes.count)
            }
        }
        Console.line("release \(try await client.commitPublication(signed).release)")
    }

    private func readExactly(_ handle: SystemFile, _ count: Int) throws -> [UInt8] {
        let bytes = try handle.read(upTo: count)
        guard bytes.count == count else {
            throw Failure("\(file) is truncated; copy or export it again")
        }
        return bytes
    }

    private func readLengthPrefixed(_ handle: SystemFile, _ limit: Int) throws -> [UInt8] {
        var reader = WireReader(try readExactly(handle, 4))
        let count = Int(try reader.u32())
        guard count <= limit else {
            throw Failure("\(file) was not written by 'meshctl content export', or is corrupt")
        }
        return try readExactly(handle, count)
    }
}
