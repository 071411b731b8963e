// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshReplication
internal import MeshStore
internal import NIOCore

/// What a request may do.
enum Access: Sendable, Equatable {
    /// The admin socket: everything.
    case admin
    /// A program on this host, without a token: all records, nothing of the node's own.
    case local
    /// An app with a token of that name.
    case token(AppToken)
    /// Whoever is on the network.
    case nobody

    /// Whose requests these are: names that one gives mean nothing to another.
    var owner: String {
        switch self {
        case .admin: "admin"
        case .local: "local"
        case .token(let token): "token/\(token.name)"
        case .nobody: "nobody"
        }
    }

    var isAdmin: Bool { if case .admin = self { true } else { false } }

    /// Whether anything of a namespace is for whoever asks.
    func knows(_ namespace: String) -> Bool {
        guard case .token(let token) = self else { return self != .nobody }
        return token.grants.contains { $0.covers(namespace) }
    }

    /// Whether all keys of a namespace that begin so may be read.
    func mayRead(_ namespace: String, _ key: [UInt8] = []) -> Bool {
        right(to: namespace, key) != nil
    }

    /// What may be done with all keys of a namespace that begin so; nil for nothing.
    func right(to namespace: String, _ key: [UInt8] = []) -> AppGrant.Right? {
        // What servers say of themselves to operators.
        if namespace == Inquiry.namespace, !isAdmin { return nil }
        guard case .token(let token) = self else { return self == .nobody ? nil : .write }
        return token.grants.filter { $0.covers(namespace, key) }.map(\.right).max()
    }

    /// Whether it may have statements of its own answered, over what it may read.
    var mayWriteStatements: Bool {
        if case .token = self { return mayRead(NamespacePolicy.sqlGrant) }
        return isAdmin
    }

    /// Refuses what a route is not for. Who is in the mesh, where they are and what ails them is
    /// the mesh's own: a token reads it where it was given `_mesh`.
    func demand(_ need: Route.Need) throws {
        switch need {
        case .anybody, .access: break
        case .reads(let namespace):
            guard mayRead(namespace) else {
                throw Problem.forbidden("the token does not allow \(namespace):r")
            }
        case .writes(let namespace):
            guard right(to: namespace) == .write else {
                throw Problem.forbidden("the token does not allow \(namespace):w")
            }
        case .operators:
            guard isAdmin else { throw Problem.forbidden("only on the admin socket") }
        }
    }
}

extension Problem {
    static let unauthorised = Problem(
        .unauthorised, "a valid token is needed (Authorization: Bearer …)")
    static let originRefused = Problem(
        .originRefused, "the request came from a page of another origin")

    static func forbidden(_ what: String) -> Problem {
        Problem(.forbidden, what)
    }

    static func notFound(_ what: String) -> Problem {
        Problem(.notFound, what)
    }

    static let overLimit = Problem(
        .busy, "this host, or all together, have as many connections as they may")

    static func tooLarge(_ what: String, _ limit: Int) -> Problem {
        Problem(
            .tooLarge, "\(what); at most \(limit)")
    }

    /// The one table from the store's errors to answers.
    init(_ error: StoreError) {
        let code: ErrorCode =
            switch error {
            case .diskFull: .diskFull
            case .unknownNamespace: .unknownNamespace
            case .notGranted: .notGranted
            case .revoked: .revoked
            case .preconditionFailed: .preconditionFailed
            case .exists: .exists
            case .idempotencyMismatch: .idempotencyMismatch
            case .wrongMerge: .wrongMerge
            case .notFields: .badFields
            case .unnamed: .idempotencyKeyNeeded
            case .amount: .badAmount
            case .counterFull: .counterFull
            case .floor: .floor
            case .limit: .limit
            case .objection: .schemaViolated
            case .busy: .busy
            case .leaving: .leaving
            case .closed, .database, .newerSchema, .olderSchema, .otherNode, .leaseLost, .inUse,
                .unusable:
                .storage
            }
        self.init(code, "\(error)")
    }
}
