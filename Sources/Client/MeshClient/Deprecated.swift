// SPDX-License-Identifier: Apache-2.0

public import MeshAPI

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

/// Methods that keep programs written for release 0.1.0 (commit bf53ad9) compiling.
extension NodeClient {
    /// Writes a key.
    @available(*, deprecated, message: "use put(_:_:body:contentType:options:)")
    public func put(
        _ namespace: String, _ key: String, _ body: [UInt8], contentType: String,
        site: String? = nil, ifMatch: String? = nil, ifAbsent: Bool = false
    ) async throws -> WriteView {
        var options = WriteOptions()
        (options.site, options.ifMatch, options.ifAbsent) = (site, ifMatch, ifAbsent)
        return try await put(namespace, key, body: body, contentType: contentType, options: options)
    }

    /// Deletes a key.
    @available(*, deprecated, message: "use delete(_:_:options:)") @_disfavoredOverload
    public func delete(_ namespace: String, _ key: String, site: String? = nil) async throws
        -> WriteView
    {
        var options = WriteOptions()
        options.site = site
        return try await delete(namespace, key, options: options)
    }

    /// Returns the namespace if it exists with this policy. Creating one requires a signature.
    @available(*, deprecated, message: "policies are signed: use define(_:_:) or meshctl")
    public func create(_ namespace: NamespaceView) async throws -> NamespaceView {
        let wanted = (namespace.name, namespace.audience, namespace.writers, namespace.merge)
        let existing = try await namespaces().namespaces.first {
            $0.current != false && ($0.name, $0.audience, $0.writers, $0.merge) == wanted
        }
        if let existing { return existing }
        throw Problem(
            .policyRefused,
            "the policy of '\(namespace.name)' must be signed (run: meshctl namespace create)")
    }

    /// Creates a token.
    @available(*, deprecated, message: "use makeToken(_:site:)")
    public func makeToken(_ name: String, allow: [String]) async throws -> TokenView {
        try await makeToken(TokenView(name: name, allow: allow))
    }

    /// Uploads chunks of a release.
    @available(*, deprecated, renamed: "sendChunks(_:_:bytes:)")
    public func sendChunks(_ manifest: String, _ indexes: [Range<Int>], _ bytes: [UInt8])
        async throws
    {
        try await sendChunks(manifest, indexes, bytes: bytes)
    }

    /// The change feed without checkpoints.
    @available(*, deprecated, message: "use the overload that returns FeedLines")
    @_disfavoredOverload
    public func changes(since cursor: String? = nil, namespace: String? = nil, follow: Bool = true)
        async throws -> AsyncThrowingStream<RecordView, any Error>
    {
        let lines: FeedLines = try await changes(
            since: cursor, namespace: namespace, follow: follow)
        return Self.stream(lines) { if case .change(let record) = $0 { record } else { nil } }
    }

    /// The lines of a signed export.
    @available(*, deprecated, message: "use the overload that returns ResponseLines")
    @_disfavoredOverload
    public func signedExport(_ namespace: String) async throws -> AsyncThrowingStream<
        [UInt8], any Error
    > {
        let lines: ResponseLines = try await signedExport(namespace)
        return Self.stream(lines) { $0 }
    }

    /// The stream has no backpressure, so the producer retries while its buffer is full.
    private static func stream<Lines: AsyncSequence & Sendable, Element: Sendable>(
        _ lines: Lines, select: @escaping @Sendable (Lines.Element) -> Element?
    ) -> AsyncThrowingStream<Element, any Error> where Lines.AsyncIterator: SendableMetatype {
        AsyncThrowingStream(bufferingPolicy: .bufferingOldest(256)) { continuation in
            let task = Task {
                do {
                    for try await line in lines {
                        guard let element = select(line) else { continue }
                        while case .dropped = continuation.yield(element) {
                            try await Task.sleep(for: .milliseconds(5))
                        }
                    }
                    continuation.finish()
                } catch {
                    continuation.finish(throwing: error)
                }
            }
            continuation.onTermination = { _ in task.cancel() }
        }
    }
}
