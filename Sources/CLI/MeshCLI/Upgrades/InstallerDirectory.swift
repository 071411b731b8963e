// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Glibc
import MeshBasics
import MeshContent
import MeshIdentity
import MeshTrust

/// The installer's files, which only root can change.
enum InstallerDirectory {
    private static let path: String = "/var/lib/holdfast-upgrade"
    private static let state: String = path + "/installation.json"
    /// The unit prefers the `meshctl` in this tree, so a broken package cannot disable its remedy.
    private static let previousTree: String = path + "/previous"
    private static let scratch: String = path + "/scratch"
    static let previousPackage: String = path + "/previous.deb"
    static let newPackage: String = path + "/new.deb"

    /// The pinned root document and the lock are stored as in a server's directory.
    static var trust: DataDirectory { DataDirectory(path) }
    static var isPinned: Bool { FileManager.default.fileExists(atPath: path + "/root") }

    static func requirePackagedHost(data: String = Target.installedData) throws {
        guard geteuid() == 0, data == Target.installedData,
            FileManager.default.fileExists(atPath: "/usr/lib/systemd/system/holdfast-upgrade.timer")
        else {
            throw Failure(
                "upgrades need root, the Debian package, and the data in \(Target.installedData)")
        }
    }

    /// Pins a root document and starts the timer.
    static func enable(trusting root: RootDocument) throws {
        try HostCommand.run(["install", "-d", path])
        if isPinned, try trust.root().meshID != root.meshID { try remove(state) }
        try DataDirectory.write(root.encoded, to: path + "/root", mode: 0o644)
        let start: [String] = Join.hasSystemd ? ["--now"] : []
        try HostCommand.run(["systemctl", "enable", "holdfast-upgrade.timer"] + start)
    }

    static func load() throws -> Installation? {
        guard FileManager.default.fileExists(atPath: state) else { return nil }
        return try JSONDecoder().decode(
            Installation.self, from: FileManager.default.readFile(state))
    }

    static func save(_ installation: Installation) throws {
        guard try installation != load() else { return }
        try DataDirectory.write(
            Array(try JSONEncoder().encode(installation)), to: state, mode: 0o644)
        let reason: String = installation.reason.isEmpty ? "" : ": \(installation.reason)"
        Console.report("upgrade to \(installation.version): \(installation.phase)\(reason)")
    }

    static func keepPrevious(_ package: DebianPackage) throws {
        try package.repack(in: scratch, to: previousPackage)
        try HostCommand.run(["sync", "--file-system", path])
        try SystemFile.move(scratch, to: previousTree)
    }

    /// Whether both packages are here, and nobody has installed another version by hand.
    static func canUndo(_ installation: Installation) throws -> Bool {
        guard [previousPackage, newPackage].allSatisfy(FileManager.default.fileExists(atPath:))
        else { return false }
        return try DebianPackage(file: previousPackage).version == installation.previousVersion
            && DebianPackage.installed()?.version == installation.version
    }

    /// Removes the packages that are no longer needed.
    static func tidy(for installation: Installation?) throws {
        let phase: Installation.Phase? = installation?.phase
        guard phase?.changesHost != true else { return }
        try remove(scratch)
        // The unit must never find half a tree.
        if rename(previousTree, scratch) == 0 { try remove(scratch) }
        if installation?.keepsPackages == true { return }
        try remove(previousPackage)
        if phase != .prepared { try remove(newPackage) }
    }

    private static func remove(_ path: String) throws {
        guard FileManager.default.fileExists(atPath: path) else { return }
        try FileManager.default.removeItem(atPath: path)
    }
}
