// SPDX-License-Identifier: Apache-2.0

internal import MeshBasics
package import MeshCore
package import MeshReplication
package import MeshRules
package import MeshTrust
internal import Synchronization

/// One entry of the change feed, with the current state of its key.
package struct StoredChange: Sendable {
    package let scope: Scope
    package let key: RecordKey
    /// The version that became live; nil if versions were only removed, in which case the consumer
    /// must read the key again.
    package let version: StoredVersion?
    package let position: FeedPosition
    /// Nil if the key has no live versions, or if its state was not requested.
    package let state: KeyState?
    /// `PagedFeed` sets this if retention or an erasure has removed all records of the key.
    package var removal: Removal?
}

extension RecordSnapshot {
    func state(of key: KeyName) throws -> KeyState? {
        let versions = try versions(of: key)
        return versions.isEmpty ? nil : KeyState(key.key, positioned: versions)
    }

    /// The live versions of a key. Most keys have one, which is not read twice.
    ///
    /// - Parameter known: must be live in this snapshot, as the rows of the feed are.
    func versions(of key: KeyName, including known: StoredVersion?) throws -> [StoredVersion] {
        if let known, known.merge == .register || known.merge == .log, try !hasSiblings(key) {
            return [known]
        }
        return try versions(of: key).map { StoredVersion($0.version, at: $0.position) }
    }

    func list(
        _ scope: Scope, prefix: [UInt8], after: RecordKey?, limit: Int,
        isLast: (KeyState) -> Bool, isLastSkipped: (KeyState) -> Bool = { _ in false }
    ) throws -> [KeyState] {
        guard limit > 0 else { return [] }
        var states: [KeyState] = []
        var cursor = KeyCursor(prefix: prefix, descends: false)
        if let after { cursor.start(after: after.utf8) }
        try cursor.read(scope, in: self) { rows in
            let state: KeyState = try rows.state()
            guard state.value != nil else { return !isLastSkipped(state) }
            states.append(state)
            return !isLast(state) && states.count < limit
        }
        return states
    }

    func changes(
        after position: FeedPosition, limit: Int, includesState: (Scope) -> Bool
    ) throws -> (changes: [StoredChange], position: FeedPosition) {
        var reached = position
        var states: [KeyName: KeyState] = [:]
        func state(of name: KeyName, including known: StoredVersion?) throws -> KeyState? {
            guard includesState(name.scope) else { return nil }
            if let cachedValue = states[name] { return cachedValue }
            let versions: [StoredVersion] = try versions(of: name, including: known)
            let state: KeyState? = versions.isEmpty ? nil : KeyState(name.key, versions)
            if versions.count > 1 { states[name] = state }
            return state
        }
        var (changes, bytes): ([StoredChange], Int) = ([], 0)
        let page = try feedWithoutFileParts(after: position, limit: limit)
        for entry in page.entries {
            // A key may hold many versions, so `limit` alone does not bound the size of the page.
            if bytes > StoreLimits.pageBytes { return (changes, reached) }
            reached = entry.position
            let (scope, key, version) = entry.parts
            let change = StoredChange(
                scope: scope, key: key, version: version, position: entry.position,
                state: try state(of: KeyName(scope: scope, key: key), including: version))
            bytes += change.state?.versions.reduce(0) { $0 + $1.record.body.count } ?? 0
            changes.append(change)
        }
        return (changes, page.end)
    }

    /// A page of the feed, and the position of its last entry, which may be one that is left out.
    func feedWithoutFileParts(
        after position: FeedPosition, limit: Int
    ) throws -> (entries: [FeedEntry], end: FeedPosition) {
        let page: [FeedEntry] = try feed(after: position, limit: limit)
        return (page.filter { !FilePart.isPart($0.parts.key) }, page.last?.position ?? position)
    }

    package func states(
        in scope: Scope, from start: [UInt8], including: Bool, limit: Int
    ) throws -> [(key: [UInt8], versions: [(version: RecordVersion, position: FeedPosition)])] {
        try keys(in: scope, from: start, including: including, limit: limit).map { bytes in
            let key = try? RecordKey(validating: bytes)
            return (bytes, try key.map { try versions(of: KeyName(scope: scope, key: $0)) } ?? [])
        }
    }
}

/// The range of the change feed that one transaction has added.
package struct FeedUpdate: Sendable {
    package let after: FeedPosition
    package let through: FeedPosition
    /// Covers every entry between the two positions.
    package let touched: TouchedKeys

    /// Whether a system namespace has changed.
    package var touchesMesh: Bool { touched.touchesSystemScopes }
}

extension StoreReader {
    /// Reads a consistent snapshot. Corrupt rows that it finds are removed and fetched again.
    package func read<T>(_ body: (any RecordSnapshot) throws -> T) throws -> T {
        try CacheOnly.willBlock()
        assert(observers.mayWait(), "an event loop must not read the database")
        let (result, corruptItems): (T, Set<CorruptItem>) = try records.read { snapshot in
            // The snapshot itself counts as four records, so that empty reads are not free.
            defer { ReadMeter.count(records: 4 + snapshot.recordsRead) }
            return (try body(snapshot), snapshot.corruptItems)
        }
        quarantine(corruptItems)
        return result
    }

    /// Like `read`, for a result that claims to cover a scope. Throws while that is incomplete.
    package func read<T>(allOf scope: Scope, _ body: (any RecordSnapshot) throws -> T) throws -> T {
        try repairs.requireComplete(scope)
        let result = try read(body)
        // This read may itself have found corruption.
        try repairs.requireComplete(scope)
        return result
    }

    /// Reads a snapshot whose anti-entropy digests are up to date.
    package func readDigests<T>(_ body: (any RecordIndex) throws -> T) throws -> T {
        try CacheOnly.willBlock()
        assert(observers.mayWait(), "an event loop must not read the database")
        return try records.readDigests(body)
    }

    package func prepareDigests(ofSites sites: Set<String>) throws {
        try records.prepareDigests(ofSites: sites)
    }

    /// The state of a key; nil if it has no live versions. It is cached until the key changes.
    package func get(_ key: RecordKey, in scope: Scope) throws -> KeyState? {
        let name = KeyName(scope: scope, key: key)
        let entry = caches.keys.lookUp(key, in: scope)
        if let cachedValue = entry.value { return cachedValue }
        let (state, isIntact) = try read { (try $0.state(of: name), $0.corruptItems.isEmpty) }
        // A key that corruption hides is read again, so that its scope counts as under repair.
        if state != nil || isIntact { caches.keys.fill(entry, with: state, for: key, in: scope) }
        return state
    }

    /// Every revocation that is known here, in the order of their hashes.
    package func allRevocations() throws -> [Revocation] { try read { try $0.revocations() } }

    /// A value computed from the records of a scope, cached until the scope changes.
    ///
    /// The cache holds one value for each type and scope.
    package func cached<Value: Sendable>(from scope: Scope, _ load: () throws -> Value) throws
        -> Value
    {
        let type = ObjectIdentifier(Value.self)
        let entry = caches.derived.lookUp(type, in: scope)
        if let cachedValue = entry.value, let value = cachedValue as? Value { return value }
        let value: Value = try load()
        caches.derived.fill(entry, with: value, for: type, in: scope)
        return value
    }

    /// Keys that hold values, in key order, after `after`.
    ///
    /// - Parameters:
    ///   - isLast: sees each key of the result, and ends it early by returning true.
    ///   - isLastSkipped: does the same for each key that was read and has no value.
    package func list(
        _ scope: Scope, prefix: [UInt8], after: RecordKey?, limit: Int,
        isLast: (KeyState) -> Bool = { _ in false },
        isLastSkipped: (KeyState) -> Bool = { _ in false }
    ) throws -> [KeyState] {
        try read(allOf: scope) {
            try $0.list(
                scope, prefix: prefix, after: after, limit: limit, isLast: isLast,
                isLastSkipped: isLastSkipped)
        }
    }

    /// Keys that have live versions, including tombstones, in key order.
    package func states(_ scope: Scope, after: RecordKey?, limit: Int) throws -> [KeyState] {
        try read { snapshot in
            try snapshot.states(in: scope, from: after?.utf8 ?? [], including: false, limit: limit)
                .compactMap { _, versions in
                    versions.first.map { KeyState($0.version.record.key, positioned: versions) }
                }
        }
    }

    /// Keys of a scope that have conflicting values, in key order, after `after`.
    ///
    /// One call examines a bounded number of keys, so a page may be empty before the end.
    ///
    /// - Parameters:
    ///   - includesLogs: whether log keys with several entries count too.
    ///   - isLast: sees each key of the result, and ends it early by returning true.
    ///   - didRead: receives the number of stored records that were examined.
    /// - Returns: a page, and the next call's `after`, which is nil at the end.
    package func conflicts(
        in scope: Scope, after: RecordKey?, limit: Int, includesLogs: Bool = false,
        isLast: (KeyState) -> Bool = { _ in false }, didRead: (Int) -> Void = { _ in }
    ) throws -> (states: [KeyState], next: RecordKey?) {
        try read(allOf: scope) { snapshot in
            defer { didRead(snapshot.recordsRead) }
            let scan = try snapshot.keysWithSiblings(
                in: scope, after: after?.utf8 ?? [], limit: StoreLimits.keysPerConflictScan)
            var states: [KeyState] = []
            for (index, bytes) in scan.keys.enumerated() {
                guard let key = try? RecordKey(validating: bytes) else { continue }
                var isFull = index + 1 == StoreLimits.statesPerConflictScan
                if !FilePart.isPart(key),
                    let state = try snapshot.state(of: KeyName(scope: scope, key: key)),
                    state.hasConflict || (includesLogs && state.listed.count > 1)
                {
                    states.append(state)
                    isFull = isLast(state) || isFull || states.count == limit
                }
                if snapshot.recordsRead >= StoreLimits.recordsPerPage { isFull = true }
                if isFull, index + 1 < scan.keys.count || scan.next != nil { return (states, key) }
            }
            return (states, try scan.next.map { try RecordKey(validating: $0) })
        }
    }

    /// The changes after a feed position, in order. It omits the parts of files, so an empty page
    /// can advance the position.
    ///
    /// - Parameter includesState: selects the scopes for which each key's current state is loaded
    ///   too, from the same snapshot.
    package func changes(
        after position: FeedPosition, limit: Int, includesState: (Scope) -> Bool = { _ in false }
    ) throws -> (changes: [StoredChange], position: FeedPosition) {
        try read { try $0.changes(after: position, limit: limit, includesState: includesState) }
    }

    /// The position of a cursor, if this feed has issued it. The caller checks the horizons too.
    package func resume(_ position: FeedPosition, of epoch: [UInt8]) throws -> FeedPosition? {
        try read { try $0.resume(position, of: epoch) }
    }

    /// The scopes in which the feed has forgotten removals after a position, and up to where.
    package func horizons(past position: FeedPosition) -> [Scope: FeedPosition] {
        purging.horizon.withLock { $0 }.past(position)
    }

    package func scopes() throws -> [Scope] { try read { try $0.scopes() } }

    /// The number of live records in a scope, including tombstones.
    package func liveCount(in scope: Scope) throws -> Int {
        try read { try $0.liveCount(in: scope) }
    }

    /// The number of known records in each scope, including superseded ones.
    package func knownCounts() throws -> [Scope: UInt64] {
        try caches.counts.counts { try read { try $0.knownCounts() } }
    }

    /// The size of the database, including its write-ahead log.
    package func diskBytes() throws -> Int { try read { try $0.byteCount() } }

    package func lostRecordCount(in scope: Scope? = nil) throws -> Int {
        try read { try $0.lostRecordCount(in: scope) }
    }
}
