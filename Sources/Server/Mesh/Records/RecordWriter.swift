// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshCrypto
internal import MeshReplication
internal import MeshRules
internal import MeshRuntime
internal import MeshStore

/// A write or batch that has passed validation and authorization. Nothing is stored yet.
package final class PreparedWrite: Sendable {
    fileprivate let request: WriteRequest
    fileprivate let requirement: Acknowledger.Requirement
    /// For each write of a batch, the index of its result (receipt). The store returns receipts
    /// grouped by scope, so this is nil if there is only one scope.
    fileprivate let receiptIndexes: [Int]?

    fileprivate init(
        request: WriteRequest, requirement: Acknowledger.Requirement, receiptIndexes: [Int]? = nil
    ) {
        self.request = request
        self.requirement = requirement
        self.receiptIndexes = receiptIndexes
    }

    package var namespaces: [String] {
        [request.first.scope.namespace] + request.others.map(\.scope.namespace)
    }

    /// Returns a write that fails if the server has since begun another writer generation.
    func pinned(to author: Author) -> PreparedWrite {
        var request: WriteRequest = request
        request.requiredAuthor = author
        return PreparedWrite(
            request: request, requirement: requirement, receiptIndexes: receiptIndexes)
    }
}

/// The one path by which applications write, whether over HTTP or in this process.
package struct RecordWriter: Sendable {
    package static let batchWritesMax = RuleLimits.batchWritesMax
    private static let batchNamespacesMax = 16

    let writer: StoreWriter
    private var store: StoreReader { writer.reader }
    let coordinator: WriteCoordinator
    let acknowledger: Acknowledger
    let schemas: Schemas

    /// Checks a single write. May read the database.
    package func prepare(
        _ write: MeshWrite, _ options: MeshWriteOptions, as access: Access
    ) throws -> PreparedWrite {
        let checked = try write.validated()
        try checked.checkSize(failingWith: .tooLarge)
        var parts = [try emptyPart(of: write.namespace, site: options.site, access: access)]
        try add(checked, to: &parts[0], access)
        try schemas.validate(&parts)
        let part: WriteRequest.Part = parts[0]
        var request = WriteRequest(part)
        request.isRetry = options.isRetry
        request.fencingToken = try options.fencingToken.map { try fencingToken($0, of: access) }
        try options.requireKey(for: [write])
        request.origin = try Self.origin(options, of: request, by: access)
        if let key = options.idempotencyKey {
            let (verb, content) = write.fingerprint
            request.idempotency = try Self.idempotency(
                key, of: access,
                subject: "\(verb)\(write.seriesFingerprint) \(part.scope) \(checked.key)",
                content: content)
        } else if case .increment = write.operation {
            throw MeshError(refusal: .missingIdempotencyKey(checked.key))
        }
        request.writer = access.appToken.map { WriterName(of: $0) }
        if options.isIdentifiedByKey { request.identifyByKeyAlone() }
        let requirement = try acknowledger.requirement(options, for: [part.scope])
        return PreparedWrite(request: request, requirement: requirement)
    }

    /// Checks writes that succeed or fail together. May read the database.
    ///
    /// - Parameter content: an encoding of the batch that is the same for every retry.
    package func prepare(
        batch writes: [MeshWrite], content: [UInt8], _ options: MeshWriteOptions, as access: Access
    ) throws -> PreparedWrite {
        // One commit per scope, in the order in which the batch first names them.
        var parts: [WriteRequest.Part] = []
        var locations: [(part: Int, offset: Int)] = []
        for (write, checked) in zip(writes, try Self.validate(writes)) {
            let partIndex =
                parts.firstIndex { $0.scope.namespace == write.namespace } ?? parts.count
            let index: Int = locations.count
            do {
                if partIndex == parts.count {
                    guard partIndex < Self.batchNamespacesMax else {
                        throw MeshError(
                            .limit,
                            "a batch can write to at most \(Self.batchNamespacesMax) namespaces"
                        )
                    }
                    parts.append(
                        try emptyPart(of: write.namespace, site: options.site, access: access))
                }
                locations.append((partIndex, parts[partIndex].writes.count))
                parts[partIndex].positions.indexes.append(index)
                try checked.checkSize(failingWith: .limit)
                try add(checked, to: &parts[partIndex], access)
            } catch let error where MeshError(error).code.entry.status < 500 {
                throw MeshError(error).naming(write: index, key: write.key)
            }
        }
        try schemas.validate(&parts)
        guard let first = parts.first else { throw MeshError(.limit, "the batch has no writes") }
        var request = WriteRequest(first, Array(parts.dropFirst()))
        request.skipsUnchanged = options.skipsUnchanged
        request.isRetry = options.isRetry
        request.fencingToken = try options.fencingToken.map { try fencingToken($0, of: access) }
        try options.requireKey(for: writes)
        request.origin = try Self.origin(options, of: request, by: access)
        if let key = options.idempotencyKey {
            let scopes = parts.map(\.scope.description).joined(separator: " ")
            request.idempotency = try Self.idempotency(
                key, of: access, subject: "batch \(scopes)", content: content)
        }
        request.writer = access.appToken.map { WriterName(of: $0) }
        if options.isIdentifiedByKey { request.identifyByKeyAlone() }
        let partStarts = parts.indices.map { parts[..<$0].reduce(0) { $0 + $1.writes.count } }
        return PreparedWrite(
            request: request,
            requirement: try acknowledger.requirement(options, for: parts.map(\.scope)),
            receiptIndexes: parts.count == 1
                ? nil : locations.map { partStarts[$0.part] + $0.offset })
    }

    /// Stores a write and waits for its acknowledgement level. Never blocks.
    ///
    /// - Parameter done: called once, on any thread; for a local write, on the store's writer.
    package func submit(
        _ write: PreparedWrite,
        done: @escaping @Sendable (Result<MeshWriteResult, MeshError>) -> Void
    ) {
        GuestPayer.write(write.request, through: coordinating(write)) {
            [acknowledger, store] result in
            switch result {
            case .failure(let error):
                Self.explain(error, in: store) {
                    done(.failure($0.namingWrite(of: write.request, refusedWith: error)))
                }
            case .success(let receipts):
                let ordered = write.receiptIndexes.map { $0.map { receipts[$0] } } ?? receipts
                acknowledger.wait(
                    for: receipts, of: write.request, until: write.requirement
                ) { done(.success(MeshWriteResult(receipts: ordered, acknowledgement: $0))) }
            }
        }
    }

    func submit(_ write: PreparedWrite) async throws(MeshError) -> MeshWriteResult {
        let result: Result<MeshWriteResult, MeshError> = await withCheckedContinuation { done in
            submit(write) { done.resume(returning: $0) }
        }
        return try result.get()
    }

    /// Tries a single write without storing it, and throws what `submit` would throw now.
    ///
    /// - Returns: False if the write was applied before. Only then does a dry run have receipts.
    func wouldApply(_ write: PreparedWrite) async throws(MeshError) -> Bool {
        var trial: WriteRequest = write.request
        trial.isDryRun = true
        // The client may treat a refusal as final, so go through `coordinator`. Before refusing a
        // retry, `coordinator` makes the site's servers promise not to apply an earlier attempt.
        return try await receipts(of: trial, through: coordinating(write)).isEmpty
    }

    /// Throws what `submit` would throw now, without any side effect.
    ///
    /// A server may subtract only its own share of a bounded counter. `coordinator` would fetch
    /// more from other servers and record a refusal, so this method bypasses `coordinator`. If the
    /// counter is high enough but the local share is too small, the outcome is reported as unknown.
    package func dryRun(_ write: PreparedWrite) async throws(MeshError) {
        var trial: WriteRequest = write.request
        trial.isDryRun = true
        _ = try await receipts(of: trial) { [writer] request, reply in
            writer.write(request) { result in
                guard case .failure(.refused(.floor(let shortage))) = result,
                    !shortage.isValueTooLow
                else { return reply(result) }
                reply(.failure(.refused(.outcomeUnknown(.rightsElsewhere(shortage)))))
            }
        }
    }

    private func coordinating(_ write: PreparedWrite) -> GuestPayer.Submit {
        let wait: Duration = write.requirement.wait
        return { [coordinator] request, reply in
            coordinator.write(request, within: wait, reply: reply)
        }
    }

    private func receipts(
        of request: WriteRequest, through submit: @escaping GuestPayer.Submit
    ) async throws(MeshError) -> [Receipt] {
        let result: Result<[Receipt], MeshError> = await withCheckedContinuation { done in
            GuestPayer.write(request, through: submit) { [store] outcome in
                switch outcome {
                case .success(let receipts): done.resume(returning: .success(receipts))
                case .failure(let error):
                    Self.explain(error, in: store) {
                        done.resume(
                            returning: .failure($0.namingWrite(of: request, refusedWith: error)))
                    }
                }
            }
        }
        return try result.get()
    }

    /// Refines an error that can have several causes. It reads on the store's reader threads.
    private static func explain(
        _ error: any Error, in store: StoreReader, done: @escaping @Sendable (MeshError) -> Void
    ) {
        let refusal = MeshError(error)
        switch error as? StoreError {
        case .refused(.revoked)?:
            Task(executorPreference: store.readers) {
                // A key rotation that has expelled this server also looks like a revocation.
                let cause: String? = RotationExpulsion.find(in: store)?.description
                done(MeshError(refusal.code, cause ?? refusal.description))
            }
        case .refused(.notGranted(let scope))?:
            Task(executorPreference: store.readers) {
                // If the policy is unreadable, the general refusal is still true.
                let policy = try? store.policies.all(of: scope.namespace).first
                guard policy?.document.retention == .dropped else { return done(refusal) }
                let cause: String = "'\(scope.namespace)' was dropped and accepts no writes"
                done(MeshError(refusal.code, "the namespace \(cause)"))
            }
        default: done(refusal)
        }
    }

    private static func validate(_ writes: [MeshWrite]) throws -> [Write] {
        try writes.enumerated().map { index, write in
            do { return try write.validated() } catch {
                throw MeshError(error).naming(write: index, key: write.key)
            }
        }
    }

    private func emptyPart(
        of namespace: String, site: String?, access: Access
    ) throws -> WriteRequest.Part {
        // Check access first, so that an unauthorized client cannot learn which namespaces exist.
        guard access.hasAnyGrant(namespace) else { throw Self.denied(namespace) }
        let scope = try ScopeResolver(store: store).scope(of: namespace, site: site)
        guard !namespace.hasPrefix("_") else {
            throw MeshError(
                .forbidden, "\(namespace) is reserved for the mesh; change it with meshctl")
        }
        if let site, scope.audience != .site(site) {
            throw MeshError(
                .badSite,
                """
                '\(namespace)' is shared between sites, so this write would not stay at \(site); \
                omit the site to write for all of them, or see "Per-site prices" in the manual \
                (Modelling.md)
                """)
        }
        return WriteRequest.Part(scope: scope, writes: [])
    }

    private func add(_ write: Write, to part: inout WriteRequest.Part, _ access: Access) throws {
        var write = write
        let namespace = part.scope.namespace
        if let token = access.appToken { try restrict(&write, in: namespace, to: token) }
        if write.move != nil { try access.requireMovingRights(in: part.scope, at: store) }
        // A server can start only so many series, and the tills share their numbers.
        if write.series != nil { try access.requireUnconfined(in: namespace, toUse: "a series") }
        if write.ttlSeconds != nil {
            try TimeToLive.requireSupport(
                in: namespace, policy: ScopeResolver(store: store).policy(of: namespace))
        }
        part.writes.append(write)
    }

    /// Refuses a write that the token does not allow, or adds the limits of its grants.
    private func restrict(_ write: inout Write, in namespace: String, to token: AppToken) throws {
        let key: [UInt8] = write.key.utf8
        let grants: [AppGrant] = token.effectiveGrants.filter { $0.covers(namespace, key) }
        if grants.contains(where: { $0.reach == .allKeys && $0.ttlCap == nil }) { return }
        let merge: MergeKind = try ScopeResolver(store: store).policy(of: namespace).merge
        switch WriteAllowance(for: write, in: merge, under: grants) {
        case .allowed(let reach, let ttlSeconds):
            write.ttlSeconds = ttlSeconds
            write.needsOwnership = reach == .ownKeys
            // An add-only token may not overwrite a key. A log namespace enforces that by itself.
            if reach == .newKeys, merge != .log {
                write.condition = .both(write.condition, .hasNoValue)
            }
        case .capped(let cap):
            let cause: String = merge.supportsExpiry ? "" : ", which a \(merge.name) cannot have"
            throw MeshError(
                .forbidden, "in \(namespace), the token needs a ttl of at most \(cap)\(cause)")
        case .denied where grants.contains(where: { $0.reach != .noKeys }):
            throw MeshError.denied("changing keys of \(namespace)", needs: "\(namespace):w")
        case .denied: throw Self.denied(namespace)
        }
    }

    private func fencingToken(_ text: String, of access: Access) throws -> FencingToken {
        guard let slash = text.firstIndex(of: "/"), let equals = text.lastIndex(of: "="),
            slash < equals, let number = UInt64(text[equals...].dropFirst())
        else { throw MeshError(.badCondition, "a fencing token must be NAMESPACE/KEY=NUMBER") }
        let namespace = String(text[..<slash])
        let key = try RecordKey(String(text[slash..<equals].dropFirst()))
        // A refusal reveals something about the record's value.
        try access.requireReading(namespace, key.utf8)
        let scope: Scope = try ScopeResolver(store: store).scope(of: namespace, site: nil)
        return FencingToken(number, in: KeyName(scope: scope, key: key))
    }

    private static func denied(_ namespace: String) -> MeshError {
        .denied("this write to \(namespace)", needs: "\(namespace):w")
    }

    private static func origin(
        _ options: MeshWriteOptions, of request: WriteRequest, by access: Access
    ) throws(MeshError) -> WriteOrigin? {
        guard let name = options.origin else { return nil }
        // An origin hides a write from the connector of that name.
        for part in [request.first] + request.others {
            try access.requireUnconfined(in: part.scope.namespace, toUse: "an origin")
        }
        guard let origin = WriteOrigin(name) else {
            throw MeshError(
                .badOrigin,
                "'\(name)' is not a valid origin; use up to 63 letters, digits, '.', '_' and '-'")
        }
        return origin
    }

    private static func idempotency(
        _ key: String, of access: Access, subject: String, content: [UInt8]
    ) throws(MeshError) -> (name: String, request: Digest) {
        guard (1...128).contains(key.utf8.count) else {
            throw MeshError(.badIdempotencyKey, "an idempotency key must have 1 to 128 bytes")
        }
        var message: [UInt8] = []
        message.reserveCapacity(subject.utf8.count + 1 + content.count)
        message += subject.utf8
        message.append(0)
        message += content
        return (access.owner + " " + key, Blake2b.hash(message))
    }
}

extension StoreWriter {
    func write(_ writes: [Write], in scope: Scope) async throws(StoreError) {
        _ = try await write(WriteRequest(scope: scope, writes: writes))
    }
}
