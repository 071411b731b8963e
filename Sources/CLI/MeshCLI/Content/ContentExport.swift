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
enum ReleaseArchive {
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
        var head = WireWriter()
        head.append(ReleaseArchive.magic)
        head.long(signed)
        head.long(manifest)
        let bar = ProgressBar("writing", of: release.bytes)
        try await DraftFile.save(to: out, mode: 0o666) { write in
            defer { bar.end() }
            try write(head.bytes)
            for start in stride(
                from: 0, to: layout.chunks.count, by: ReleaseArchive.chunksPerRequest)
            {
                let range =
                    start..<min(start + ReleaseArchive.chunksPerRequest, layout.chunks.count)
                let bytes = try await client.chunks(release.manifest, range)
                try write(bytes)
                bar.advance(by: bytes.count)
            }
        }
        // Standard output may be the archive.
        let name: String = "\(channel) \(release.release)"
        if DraftFile.canReplace(out) { Console.line(name) } else { Console.report(name) }
    }
}
