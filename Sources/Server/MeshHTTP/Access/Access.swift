// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshReplication

extension Access {
    /// Checks the permission that a route requires. Membership and health need the grant `_mesh`.
    func require(_ permission: Route.Permission) throws {
        switch permission {
        case .anybody, .authenticated: break
        case .reads(let namespace):
            guard mayRead(namespace) else {
                throw Problem.forbidden(
                    "the token does not allow \(namespace):r; create one with that grant")
            }
        case .writes(let namespace):
            guard right(to: namespace) == .write else {
                throw Problem.forbidden(
                    "the token does not allow \(namespace):w; create one with that grant")
            }
        case .operatorGrant(let needed):
            guard let right = operatorRight, right >= needed else {
                throw Problem.forbidden(
                    "this route needs the admin socket, or a token that allows _operator:\(needed == .write ? "w" : "r")"
                )
            }
        case .adminSocket:
            guard isAdmin else {
                throw Problem.forbidden("this route is served only on the admin socket")
            }
        }
    }
}

extension Problem {
    static let unauthorised = Problem(
        .unauthorised, "a valid token is required (Authorization: Bearer …)")
    static let localTokenMissing: Problem = Problem(
        .unauthorised,
        "a valid token is required (Authorization: Bearer …), on the server's own host too; declare one in the fleet file or run 'meshctl token create', or else open all records to every user of this host with the setting 'http.loopback: open'"
    )
    static let originRefused = Problem(
        .originRefused, "the request's origin is not listed in http.origins")

    static let badIfMatch = Problem(.badIfMatch, "If-Match must be entity tags or *")
    static let badIfNoneMatch = Problem(.badIfNoneMatch, "If-None-Match must be entity tags or *")

    static func forbidden(_ detail: String) -> Problem {
        Problem(.forbidden, detail)
    }

    static func notFound(_ detail: String) -> Problem {
        Problem(.notFound, detail)
    }

    static let overLimit = Problem(
        .busy, "the connection limit for this host or this server is reached; try again")
}
