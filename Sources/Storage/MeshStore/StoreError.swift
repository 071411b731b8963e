// SPDX-License-Identifier: Apache-2.0

internal import MeshBasics
package import MeshCore
internal import MeshIdentity
package import MeshRules

/// Why a store operation failed. Nothing was changed unless the case says so.
package enum StoreError: Error, Hashable {
    /// The database failed; no further write may be acknowledged on this handle.
    case database(code: Int32, message: String)
    /// The transaction was rolled back. Reads still work.
    case diskFull
    /// The database server cannot be used for now, and why. A write's outcome may be unknown.
    case unavailable(String)
    case newerSchema(found: Int, known: Int)
    /// The files were written in a format that cannot be migrated in place.
    case olderSchema(found: Int, known: Int)
    case otherNode
    case leaseLost
    case inUse(pid: String)
    case unusable(String)
    /// The rules do not allow the write.
    case refused(WriteRefusal)
    /// Something other than a write, such as a content release, exceeds the described limit.
    case limit(String)
    /// The scope lacks records that peers have yet to resend, so the answer could be wrong.
    case repairing(Scope)
    /// The first fill has not ended, so the answer could be wrong. The text says what is awaited.
    case notFilled(String)
    /// Too many jobs wait for the writer.
    case busy
    /// This server is leaving the mesh, so a new write might never be replicated.
    case leaving
    case closed
}

extension StoreError {
    /// Converts any error, and decides for every file whether it means a full disk. Adapters
    /// translate the other errors of their database before throwing.
    package init(_ error: any Error) {
        switch error {
        case let error as StoreError: self = error
        case let error as any FileFailure where error.isOutOfSpace: self = .diskFull
        case DirectoryError.inUse(let pid): self = .inUse(pid: pid)
        case DirectoryError.unusable(let reason): self = .unusable(reason)
        default: self = .database(code: 1, message: "\(error)")
        }
    }

    /// The error without its position in a batch.
    package var cause: StoreError {
        if case .refused(.inBatch(_, let cause)) = self { .refused(cause) } else { self }
    }

    /// Whether the database itself may recover, so that the store stays open.
    var isTransient: Bool {
        if case .unavailable = self { true } else { self == .diskFull }
    }
}

extension StoreError: CustomStringConvertible {
    package var description: String {
        switch self {
        case .database(let code, let message): "database error \(code): \(message)"
        case .diskFull: "the disk is full"
        case .unavailable(let reason): "the database is unavailable: \(reason)"
        case .newerSchema(let found, let known):
            "the data was written by a newer version (schema \(found)), but this version supports schema \(known): reinstall the newer version, or replace this server (meshctl replace)"
        case .olderSchema(4, let known):
            "the data was written by an earlier release (schema 4) and this version needs schema \(known); nothing was changed (run: meshctl migrate --data DIR --keys KEYS)"
        case .olderSchema(let found, let known):
            "the data was written by an unreleased version (schema \(found)); this program knows schema \(known): move the data directory aside and join with a new ticket"
        case .leaseLost: "another process has taken over the database"
        case .otherNode: "the database belongs to a different server than the key in this directory"
        case .inUse(let pid): DirectoryError.inUse(pid: pid).description
        case .unusable(let reason), .limit(let reason): reason
        case .refused(let refusal): refusal.description
        case .repairing(let scope):
            "\(scope) is being repaired and may lack records; use another server or retry later"
        case .notFilled(let reason): "\(reason); try again or use another server"
        case .busy: "too many writes are waiting; try again"
        case .leaving: "this server is leaving the mesh and accepts no writes; use another server"
        case .closed: "the store is closed"
        }
    }
}
