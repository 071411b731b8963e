// SPDX-License-Identifier: Apache-2.0

/// Installs package files with apt and dpkg. Local configuration files are kept.
enum PackageManager {
    /// With a terminal of its own, dpkg would escape the time limit on apt.
    private static let apt: [String] = [
        "apt-get", "install", "--yes", "--quiet", "--no-remove", "--no-install-recommends",
        "--allow-downgrades",
        "-oDpkg::Options::=--force-confold", "-oDpkg::Use-Pty=0", "-oDPkg::Lock::Timeout=120",
    ]

    /// Downloads missing dependencies. It uses the network only if there are any.
    static func fetchDependencies(of file: String) throws {
        let download: [String] = apt + ["--download-only", file]
        if try HostCommand.attempt(download) == nil { return }
        try repair()
        try HostCommand.attempt(["apt-get", "update", "--quiet"], seconds: 120)
        try HostCommand.run(download)
    }

    /// Returns the error, if any. It may concern another package.
    static func install(_ file: String) throws -> String? {
        try repair()
        return try HostCommand.attempt(apt + [file])
    }

    /// Like `install`, but it also works after dpkg was interrupted in this package.
    static func force(_ file: String) throws -> String? {
        let failure: String? = try HostCommand.attempt(["dpkg", "--unpack", file])
        return try repair() ?? failure
    }

    /// Finishes an interrupted run of dpkg, before which apt refuses to work. If this fails, apt
    /// names what is left.
    @discardableResult
    private static func repair() throws -> String? {
        try HostCommand.attempt(["dpkg", "--force-confold", "--configure", "--pending"])
    }
}
