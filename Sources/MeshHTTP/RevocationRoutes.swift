// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshCore
internal import MeshStore
internal import MeshTrust

extension Routes {
    /// The server of a name or identity, and the certificate by which it is known.
    func server(
        _ subject: String, among peers: [PeerView]
    ) throws -> (line: PeerView, certificate: Certificate) {
        let known = peers.filter { Self.names($0, subject) }
        // Who has the name now, before those that had it.
        let members = known.filter { $0.state.isMember }
        let matches = members.isEmpty ? known : members
        guard matches.count <= 1 else {
            let names = matches.map { "\($0.site)/\($0.node) (\($0.id.prefix(8)))" }
            throw Problem(
                .ambiguous,
                "several servers are called '\(subject)': name one of \(names.joined(separator: ", ")), or its identity"
            )
        }
        guard let line = matches.first,
            let node = Hex.decode(line.id).flatMap({ NodeID($0) }),
            let certificate = try store.certificate(of: node)
        else { throw Problem.notFound("no server '\(subject)' is known here") }
        return (line, certificate)
    }

    func server(named text: String) async throws -> Certificate {
        try server(try Call.subject(text), among: try await peers().peers).certificate
    }
}
