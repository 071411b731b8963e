// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import MeshBasics
import MeshClient
import MeshContent
import MeshCore
import MeshCrypto

/// The file format in which a release is carried to a site with a slow WAN link or none.
///
/// The file holds `"MESHREL1"`, the signed release and the manifest (each after a 32-bit length),
/// and then the chunks in index order. The signature and hashes cover everything, so the courier
/// need not be trusted.
private enum ReleaseArchive {
    static let magic = Array("MESHREL1".utf8)
    static let chunksPerRequest = 64
}

struct ContentExport: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "export", abstract: "Write the newest release of a channel to one file.",
        discussion: """
            Use it to carry a release to a site with a slow link or none. The file is signed, so \
            whoever carries it cannot change it.

            Example:
              meshctl content export signage --out signage.release
            """)

    @Argument(help: "The channel.") var channel: String
    @Option(help: "The file to write.") var out: String
    @OptionGroup var connection: Connection

    func run() async throws {
        try Sodium.start()
        let client = try connection.client()
        guard let signed = try await client.latestRelease(channel) else {
            throw Failure.unknownChannel(channel)
        }
        let known = try await client.acceptingPartial.content().channels.first {
            $0.channel == channel
        }
        guard let release = known?.releases.last,
            let manifest = try await client.manifest(release.manifest)
        else {
            throw Failure(
                "this server has not downloaded the newest release of '\(channel)'; see 'meshctl content status'",
                code: 4)
        }
        let layout = Layout(try Manifest(decoding: manifest))
        guard FileManager.default.createFile(atPath: out, contents: nil) else {
            throw Failure("cannot create \(out); check that its directory exists and is writable")
        }
        let file = try SystemFile(out, for: .write)
        var head = WireWriter()
        head.append(ReleaseArchive.magic)
        head.long(signed)
        head.long(manifest)
        try file.write(head.bytes)
        let bar = ProgressBar("writing", of: release.bytes)
        var written: UInt64 = 0
        for start in stride(from: 0, to: layout.chunks.count, by: ReleaseArchive.chunksPerRequest) {
            let range = start..<min(start + ReleaseArchive.chunksPerRequest, layout.chunks.count)
            let bytes = try await client.chunks(release.manifest, range)
            try file.write(bytes)
            written += UInt64(bytes.count)
            bar.show(written)
        }
        try file.synchronize()
        bar.end()
        Console.line("\(channel) \(release.release)")
    }
}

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
        let bar = ProgressBar("reading")
        var read: UInt64 = 0
        for (index, chunk) in layout.chunks.enumerated() {
            let bytes = try readExactly(handle, Int(chunk.byteCount))
            if wanted.contains(index) {
                try await client.sendChunks(name, [index..<(index + 1)], bytes: bytes)
            }
            read += UInt64(bytes.count)
            bar.show(read)
        }
        bar.end()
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
