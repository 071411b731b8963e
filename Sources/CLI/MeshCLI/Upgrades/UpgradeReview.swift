// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshAPI
import MeshBasics
import MeshClient
import MeshContent
import MeshIdentity
import MeshTrust

/// Tells the operator what a new release would ask of the hosts, before it is signed.
struct UpgradeReview {
    let client: NodeClient
    let root: RootDocument
    /// The directory with the new packages, under their names in a release.
    let folder: String

    /// Prints the warnings. Throws if the release would cut servers off.
    func check(_ packages: [DebianPackage], version: String) async throws {
        var warnings: [String] = try await VersionFloor.check(publishing: version, at: client)
        let channel: ChannelView? = try await client.quiet.content().channels
            .first { $0.channel == UpgradeGate.channel }
        warnings += await downgradeWarnings(to: version, in: channel)
        for package in packages {
            warnings += try await dependencyWarnings(of: package, since: channel?.own.active)
        }
        warnings.forEach(Console.warn)
    }

    private func downgradeWarnings(to version: String, in channel: ChannelView?) async -> [String] {
        // A publisher's token may not be allowed to read the status.
        let own: String? = try? await client.status().version
        let servers: [ServerContentView] = channel.map { [$0.own] + $0.servers } ?? []
        let running: Set<String> = Set(([own] + servers.map(\.version)).compactMap { $0 })
        return running.sorted().filter { SoftwareVersion($0) > SoftwareVersion(version) }.map {
            "this takes servers back from \($0) to \(version); a server keeps its version if no release gave it that, or if \(version) cannot open its data"
        }
    }

    /// Without an earlier package to compare with, this only prints all dependencies.
    private func dependencyWarnings(
        of package: DebianPackage, since release: String?
    ) async throws -> [String] {
        let needed: [String] = try DebianPackage.dependencies(of: "\(folder)/\(package.fileName)")
        var known: [String]?
        do {
            if let release { known = try await dependencies(of: package, in: release) }
        } catch {
            Console.report("cannot compare with the last package: \(Failure.message(of: error))")
        }
        let new: [String] = needed.filter { known?.contains($0) != true }
        guard !new.isEmpty else { return [] }
        let text: String =
            "\(new.joined(separator: ", ")); a host that lacks one needs an apt mirror"
        if known != nil { return ["\(package.fileName) newly needs \(text)"] }
        Console.report("\(package.fileName) needs \(text)")
        return []
    }

    private func dependencies(of package: DebianPackage, in number: String) async throws -> [String]
    {
        let release: Release = try await Publication.release(
            number, of: UpgradeGate.channel, client, root: root)
        let file: String = folder + "/earlier"
        defer { FileManager.default.removeTemporary(file) }
        try DataDirectory.write(
            try await client.verifiedFile(package.fileName, of: release), to: file, mode: 0o600)
        return try DebianPackage.dependencies(of: file)
    }
}
