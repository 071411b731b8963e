// SPDX-License-Identifier: Apache-2.0

internal import GRDBSQLite
internal import MeshCore
internal import MeshOracle
internal import MeshReplication
internal import MeshRules
internal import MeshSQLite
internal import MeshStore
internal import Synchronization

/// What is wrong with a disk that still works.
package enum DiskFault: String, CaseIterable, Sendable {
    /// Nothing more fits; reads go on.
    case full
    /// The next write fails, and none after it.
    case failing
    /// It says that writes last, and keeps them in a memory that goes with the power. It loses the
    /// last of them, in their order.
    case lying
    /// It takes a hundred times as long.
    case slow
}

/// A file beside the database, by how its name ends.
package enum SideFile: String, CaseIterable, Sendable {
    case wal, notes
}

extension SimulatedDisk {
    /// Corrupts rows and gives their pages valid checksums, as faulty memory does.
    fileprivate func corruptCommits() throws {
        let file: String = path + "mesh.sqlite"
        let code: Int32 = try PageLayer.withChecksums(file) {
            var db: OpaquePointer?
            defer { sqlite3_close_v2(db) }
            sqlite3_open_v2(file, &db, SQLITE_OPEN_READWRITE, nil)
            let statement: String = "UPDATE batch SET sum = sum + 1 WHERE first % 20 = 10"
            return sqlite3_exec(db, statement, nil, nil, nil)
        }
        guard code == SQLITE_OK else { throw StoreError.database(code: code, message: file) }
    }
}

/// Disks that still work, but not as they should.
extension Simulation {
    func performOnDisk(_ action: Scenario.Action) {
        switch action {
        case .disk(let name, let fault): named(name)?.disk.set(fault)
        case .rot(let name, let key): if let node = named(name) { rot(node, key: key) }
        case .rotBeside(let name, let file): if let node = named(name) { rot(file, of: node) }
        case .rotCommits(let name): if let node = named(name) { rotCommits(of: node) }
        case .scrub(let name): if let node = named(name) { scrub(node) }
        default: break
        }
    }

    /// A bit flips in the database of a machine that is off for a moment: what lies in the log of a
    /// running one hides the file.
    private func rot(_ node: SimulatedNode, key: String?) {
        let (wasUp, file) = (node.isUp, "mesh.sqlite")
        let value = key.flatMap { try? node.store?.get(RecordKey($0), in: Apps.notes)?.value }
        stop(node)
        let aimed = value.flatMap { node.disk.rot(file, in: $0.record.encoded) }
        if let offset = key == nil ? node.disk.rot(file, &random) : aimed {
            noteRot(of: node, at: offset)
        }
        if wasUp { start(node) }
    }

    /// Only a process that dies leaves a write-ahead log.
    private func rot(_ file: SideFile, of node: SimulatedNode) {
        let wasUp = node.isUp
        if file == .wal { crash(node, power: chance(0.5)) } else { stop(node) }
        if let offset = node.disk.rot("mesh.sqlite-\(file)", &random) {
            mark(file == .wal ? .rotInLog : .rotInNotes)
            // Rot in the notes excuses no lost record, and no start that fails.
            if file == .wal { noteRot(of: node, at: offset) }
        }
        if wasUp { start(node) }
    }

    /// One pass of the scrub must find every corrupt row.
    private func rotCommits(of node: SimulatedNode) {
        stop(node)
        do {
            try node.disk.corruptCommits()
            noteRot(of: node, at: 0)
            start(node)
            scrub(node)
            if try node.store?.scrubber.step(after: .beginning, limit: 10_000).found ?? 0 > 0 {
                fail("the scrub of \(node.name) has missed corrupt commits")
            }
        } catch { fail("\(node.name): \(error)") }
    }

    private func noteRot(of node: SimulatedNode, at offset: Int) {
        say("a bit flips in \(node.name) at \(offset)")
        node.isRotten = true
        apps.hasRotten = true
        node.heldBeforeRot.formUnion(apps.oracle.held(on: node.index))
        // Whatever lies there is not held any more.
        lose(node, but: [])
    }

    /// Looks through everything once.
    func scrub(_ node: SimulatedNode) {
        guard let store = node.store else { return }
        do {
            var place = ScrubCursor.beginning
            repeat {
                // What was found is taken out before anything else is read.
                store.settle()
                let step = try store.scrubber.step(after: place)
                if step.found > 0 { say("\(node.name) finds \(step.found) rotten") }
                place = step.next
            } while place != .beginning
            store.settle()
        } catch { return failed(node, error) }
        mark(.scrubbed)
        collect(node, store)
    }

    /// A process could not read its disk.
    func failed(_ node: SimulatedNode, _ error: any Error) {
        if node.disk.isDead { return }
        if node.isRotten { return restart(node) }
        if let error = error as? StoreError, isPassing(error) { return restart(node) }
        fail("\(node.name): \(error)")
    }

    /// Whether an error is one that a failing disk gives once.
    func isPassing(_ error: StoreError) -> Bool {
        // SQLITE_IOERR, of whatever kind.
        if case .database(let code, _) = error { return code & 0xff == 10 }
        return false
    }

    /// Ends a process whose disk is gone or has failed; its supervisor starts it again.
    ///
    /// - Returns: whether it ended.
    func endsWithDisk(_ node: SimulatedNode) -> Bool {
        if node.disk.isDead {
            crash(node, power: true)
            return true
        }
        let hasFailed = node.outbox.hasFailed.withLock { $0 }
        guard hasFailed || node.storage?.needsRestart == true else { return false }
        restart(node)
        return true
    }

    private func restart(_ node: SimulatedNode) {
        mark(.diskFailed)
        crash(node, power: false)
        schedule(after: .seconds(1)) { self.start(node) }
    }

    /// Whether a start failed only because the disk is full. A rebuild needs space too.
    func lacksSpace(_ node: SimulatedNode, _ error: StoreError) -> Bool {
        guard node.disk.fault == .full else { return false }
        if case .unusable = error { return true }
        return error == .diskFull
    }

    /// Records the progress of a rebuild.
    func note(_ event: StorageEvent, at node: SimulatedNode) {
        switch event {
        case .rebuildStarted(let corruption): say("\(node.name) rebuilds: \(corruption.cause)")
        case .rebuildFinished(_, let repairs):
            mark(.rebuilt)
            if repairs.damaged > 0 { mark(.rotFound) }
            if repairs.signedAgain > 0 { mark(.signedAgain) }
        }
    }
}
