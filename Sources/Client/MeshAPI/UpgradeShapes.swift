// SPDX-License-Identifier: Apache-2.0

/// What a host's installer tells its server. During an upgrade the two differ in version.
package struct UpgradeReport: Codable, Sendable {
    /// The newest release that the installer has handled; nil before the first.
    package let release: String?
    package let phase: String?
    package let reason: String?

    package init(release: String?, phase: String?, reason: String?) {
        self.release = release
        self.phase = phase
        self.reason = reason
    }
}

/// The response to an `UpgradeReport`.
package struct UpgradeOffer: Codable, Sendable {
    /// The release that the rollout has brought to this server, if any.
    package let release: String?
    /// Whether the reported release may be installed, once the server has its site's turn.
    package let isDue: Bool
    package let rootVersion: UInt32
    /// Whether the rollout of the reported release was halted. Version 0.4.0 omits this.
    package let isHalted: Bool?

    package init(release: String?, isDue: Bool, rootVersion: UInt32, isHalted: Bool?) {
        self.release = release
        self.isDue = isDue
        self.rootVersion = rootVersion
        self.isHalted = isHalted
    }
}
