// SPDX-License-Identifier: Apache-2.0

/// Installs package files with apt and dpkg. Local configuration files are kept.
enum PackageManager {
    /// With a terminal of its own, dpkg would escape the time limit on apt.
    private static let apt: [String] = [
        "apt-get", "install", "--yes", "--quiet", "--no-remove", "--no-install-recommends",
        "-oDpkg::Options::=--force-confold", "-oDpkg::Use-Pty=0", "-oDPkg::Lock::Timeout=120",
    ]

    /// Downloads missing dependencies. It uses the network only if there are any.
    static func fetchDependencies(of file: String) throws {
        let download: [String] = apt + ["--download-only", file]
        if try HostCommand.attempt(download) == nil { return }
        try HostCommand.attempt(["apt-get", "update", "--quiet"], seconds: 120)
        try HostCommand.run(download)
    }

    /// Returns the error, if any. It may concern another package.
    static func install(_ file: String) throws -> String? {
        try HostCommand.attempt(apt + [file])
    }

    /// Like `install`, but it also downgrades, and works after dpkg was interrupted.
    static func force(_ file: String) throws -> String? {
        let failure: String? = try HostCommand.attempt(["dpkg", "--unpack", file])
        let configure: [String] = ["dpkg", "--force-confold", "--configure", "--pending"]
        return try HostCommand.attempt(configure) ?? failure
    }
}
