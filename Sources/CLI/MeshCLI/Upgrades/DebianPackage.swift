// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshBasics
import MeshIdentity
import MeshProcess

/// A Debian package of the server, installed or in a file.
struct DebianPackage: Equatable {
    private static let names: [String] = ["holdfast", "holdfast-postgres"]
    private static let format: String = "--showformat=${Package} ${Architecture} ${Version}"

    let name: String
    let architecture: String
    let version: String

    /// Its path in a release.
    var fileName: String { "\(name)_\(architecture).deb" }

    private init?(fields: [Substring]) {
        guard fields.count >= 3, Self.names.contains(String(fields[0])) else { return nil }
        name = String(fields[0])
        architecture = String(fields[1])
        version = String(fields[2])
    }

    init(file: String) throws {
        let line: String = try HostCommand.output(["dpkg-deb", Self.format, "--show", "--", file])
        guard let package = DebianPackage(fields: line.split(separator: " ")) else {
            throw Failure("\(file) is not the package \(Self.names.joined(separator: " or "))")
        }
        self = package
    }

    /// Returns nil unless the package is completely installed.
    static func installed() throws -> DebianPackage? {
        try HostCommand.output(["dpkg-query", format + " ${db:Status-Status}\n", "--show"])
            .split(separator: "\n").filter { $0.hasSuffix(" installed") }
            .compactMap { DebianPackage(fields: $0.split(separator: " ")) }.first
    }

    /// What a package file requires, such as `libc6 (>= 2.36)`.
    static func dependencies(of file: String) throws -> [String] {
        try HostCommand.output(["dpkg-deb", "--field", "--", file, "Depends"])
            .split(separator: ",").map(\.stripped).filter { !$0.isEmpty }
    }

    func isOlder(than other: String) throws -> Bool {
        let arguments: [String] = ["dpkg", "--compare-versions", "--", version, "lt-nl", other]
        let code: Int32 = try Subprocess.run(arguments, input: []).code
        guard code <= 1 else { throw Failure("dpkg cannot compare the version '\(other)'") }
        return code == 0
    }

    /// Rebuilds the installed package from its files, because apt keeps no copy of a local one.
    ///
    /// Configuration files are left out, and dpkg then leaves them alone. It would take a packed
    /// copy for the unedited original, and overwrite it at the next upgrade.
    func repack(in tree: String, to file: String) throws {
        func query(_ option: String, _ member: String...) throws -> String {
            try HostCommand.output(["dpkg-query", option, name] + member)
        }
        try HostCommand.run(["install", "-d", tree, tree + "/DEBIAN"])
        // A host may be set to leave out documentation, which dpkg still lists.
        let paths: [String] = try query("--listfiles").split(separator: "\n").map(String.init)
            .filter { path in
                var isFolder: Bool = false
                return path.hasPrefix("/usr/")
                    && FileManager.default.fileExists(atPath: path, isDirectory: &isFolder)
                    && !isFolder
            }
        // The cp of Debian 12 looks for the parents' attributes in the working directory.
        try HostCommand.run(["env", "-C", "/", "cp", "--archive", "--parents"] + paths + [tree])
        for member in try query("--control-list").split(separator: "\n") where member != "conffiles"
        {
            try DataDirectory.write(
                Array(try query("--control-show", String(member)).utf8),
                to: "\(tree)/DEBIAN/\(member)", mode: 0o755)
        }
        let local: [String] = ["Status:", "Config-Version:", "Conffiles:", " /etc/"]
        let control: [Substring] = try query("--status").split(separator: "\n")
            .filter { line in !local.contains { line.hasPrefix($0) } }
        try DataDirectory.write(
            Array((control.joined(separator: "\n") + "\n").utf8), to: tree + "/DEBIAN/control",
            mode: 0o644)
        try HostCommand.run(["dpkg-deb", "-Znone", "--build", tree, file])
    }
}
