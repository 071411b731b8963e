// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import FoundationEssentials
import Glibc
import MeshAPI
import MeshClient
import MeshContent
import MeshCore
import MeshCrypto
import MeshIdentity
import MeshTrust

struct UpgradeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "upgrade", abstract: "Upgrade the fleet's servers from the centre.",
        discussion: """
            Example:
              meshctl upgrade publish holdfast_0.6.0_amd64.deb --stage site:york
              meshctl upgrade status
            """,
        subcommands: [
            UpgradePublish.self, UpgradeStatus.self, UpgradePause.self, UpgradeEnable.self,
            UpgradeInstall.self,
        ])
}

struct UpgradePublish: KeyedCommand {
    static let configuration = CommandConfiguration(
        commandName: "publish", abstract: "Sign a version's packages and roll them out.",
        discussion: """
            The packages travel in the content channel \(UpgradeGate.channel), whose first release \
            needs the root keys. A failure on any server halts the rollout. An earlier version \
            takes the fleet back, if it can open the data. The command first names any new library \
            that the hosts need.

            Versions before 0.5 cannot link with 0.6 or later. So the command refuses a package \
            before 0.5, and one of 0.6 or later while a server reports a version before 0.5.

            Example:
              meshctl upgrade publish holdfast_0.6.0_amd64.deb --stage site:york --hold 8h
            """)

    @Argument(help: "One .deb file for each package and architecture in the fleet.")
    var packages: [String]
    @Option(help: "A rollout stage: site:NAME[,NAME], group:NAME, 10% or all. Repeatable.")
    var stage: [String] = []
    @Option(duration: .seconds, help: "How long a stage must be healthy before the next opens.")
    var hold: UInt32 = 600
    @OptionGroup var keys: KeysOption
    @OptionGroup var connection: Connection

    var keyUse: KeyUse? { .verification }

    func run() async throws {
        let found: [DebianPackage] = try packages.map(DebianPackage.init(file:))
        guard let version = found.first?.version, found.allSatisfy({ $0.version == version }),
            Set(found.map(\.fileName)).count == found.count
        else { throw Failure("give packages of one version, and each of them once", code: 64) }
        let folder: String = FileManager.default.temporaryDirectory.path + "/meshctl-\(UUID())"
        try FileManager.default.createPrivateDirectory(folder)
        defer { FileManager.default.removeTemporary(folder) }
        for (path, package) in zip(packages, found) {
            let copy: String = "\(folder)/\(package.fileName)"
            let bytes = Array(try FileManager.default.readFile(path, atMost: 1 << 30))
            try DataDirectory.write(bytes, to: copy, mode: 0o600)
            // Listing the contents detects an incomplete download.
            try HostCommand.run(["dpkg-deb", "--contents", copy])
        }
        var publish: Publish = try Publish.parse([UpgradeGate.channel, folder])
        publish.message = version
        publish.stage = stage
        publish.hold = hold
        publish.keys = keys
        publish.connection = connection
        try publish.validate()
        let review = UpgradeReview(
            client: try connection.client(), root: try keys.unlockedFolder(for: connection).root(),
            folder: folder)
        try await review.check(found, version: version)
        try await publish.run()
    }
}

struct UpgradeEnable: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "enable", abstract: "Let this host install the upgrades that you publish.",
        discussion: """
            Pins the mesh's root keys where only root can change them, and enables \
            holdfast-upgrade.timer. To opt out, disable that timer.

            Example:
              meshctl upgrade enable
            """)

    @Option(help: "Pin the server's keys only if the mesh has this ID. Replaces an earlier pin.")
    var meshId: String?

    func run() async throws {
        try Sodium.start()
        try InstallerDirectory.requirePackagedHost()
        var root: RootDocument = try await asOwner(of: Target.installedData) {
            try DataDirectory(Target.installedData).root()
        }
        let id: String = Hex.encode(root.meshID.array)
        if let meshId {
            guard meshId == id else { throw Failure("this server belongs to the mesh \(id)") }
        } else if InstallerDirectory.isPinned {
            root = try InstallerDirectory.trust.root()
            guard Hex.encode(root.meshID.array) == id else {
                throw Failure("another mesh's keys are pinned; to replace them, give --mesh-id")
            }
        }
        try InstallerDirectory.enable(trusting: root)
        Console.line("this host installs the upgrades of '\(root.name)' (\(id))")
    }
}

struct UpgradeInstall: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "install", abstract: "Install the published upgrade if it is due.",
        discussion: """
            holdfast-upgrade.timer runs this every minute.

            Example:
              meshctl upgrade install
            """)

    func run() async throws {
        try Sodium.start()
        try InstallerDirectory.requirePackagedHost()
        guard InstallerDirectory.isPinned else {
            throw Failure("this host has not opted in; run 'meshctl upgrade enable'")
        }
        umask(0o022)
        let lock: DataDirectory.Lock = try InstallerDirectory.trust.lock()
        defer { withExtendedLifetime(lock) {} }
        try await Installer().run()
    }
}
