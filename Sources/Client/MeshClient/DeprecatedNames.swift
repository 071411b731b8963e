// SPDX-License-Identifier: Apache-2.0

public import MeshAPI

/// The former name of `ResponseLines`.
@available(*, deprecated, renamed: "ResponseLines")
public typealias AnswerLines = ResponseLines

extension NodeClient {
    /// The former name of `init(_:timeout:)`.
    @available(*, deprecated, renamed: "init(_:timeout:)") @_disfavoredOverload
    public init(_ endpoint: Endpoint, patience: Duration? = nil) {
        self.init(endpoint, timeout: patience)
    }

    /// The former name of `submit(root:)`.
    @available(*, deprecated, renamed: "submit(root:)")
    public func bring(root: [UInt8]) async throws -> RootView { try await submit(root: root) }

    /// The former name of `submit(secret:)`.
    @available(*, deprecated, renamed: "submit(secret:)")
    public func bring(secret: [UInt8]) async throws -> SecretView {
        try await submit(secret: secret)
    }
}

extension SiteClient {
    /// The former name of `init(_:token:authority:timeout:)`.
    @available(*, deprecated, renamed: "init(_:token:authority:timeout:)")
    public init(
        _ urls: [String], token: String?, authority: String? = nil, patience: Duration
    ) throws {
        try self.init(urls, token: token, authority: authority, timeout: patience)
    }
}
