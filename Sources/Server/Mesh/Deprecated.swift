// SPDX-License-Identifier: Apache-2.0

extension MeshConfiguration {
    /// The former name of `needsEnrolment`.
    @available(*, deprecated, renamed: "needsEnrolment")
    public var isOfNoMesh: Bool { needsEnrolment }

    /// The former name of `compressesMessages`.
    @available(*, deprecated, renamed: "compressesMessages")
    public var packs: Bool {
        get { compressesMessages }
        set { compressesMessages = newValue }
    }
}

extension ContentSettings {
    /// The former name of `peerTimeout`.
    @available(*, deprecated, renamed: "peerTimeout")
    public var patience: Duration {
        get { peerTimeout }
        set { peerTimeout = newValue }
    }
}

extension MeshNode {
    /// The former name of `needsRestart`.
    @available(*, deprecated, renamed: "needsRestart")
    public var wantsToBeginAnew: Bool { needsRestart }

    /// The former name of `requestRestart()`.
    @available(*, deprecated, renamed: "requestRestart()")
    public func beginAnew() { requestRestart() }
}
