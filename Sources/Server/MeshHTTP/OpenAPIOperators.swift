// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI

/// The schemas of the responses that operators and monitoring tools read.
enum OperatorSchemas {
    typealias Object = OpenAPI.Object

    static var all: [String: Object] {
        [
            "Issue": issue, "Health": health, "Status": status, "Peer": peer, "Peers": peers,
            "Site": site,
            "Sites": sites, "Address": address, "Why": why, "Discovery": discovery,
            "LogLines": response(["node": text("The server."), "lines": texts("Oldest first.")]),
            "Left": response([:], optional: ["heir": text("The peer that holds all its records.")]),
            "Partitions": partitions,
            "Digests": digests, "Namespace": namespace,
            "Namespaces": response(["namespaces": list("Namespace", "All visible policies.")]),
        ].merging(ofConsole) { $1 }
    }

    private static var issue: Object {
        let values: Object = ["type": ["string", "integer"]]
        let parameters: Object = ["type": "object", "additionalProperties": values]
        return object(
            [
                "code": text("The kind of issue; see Health.md. Later releases may add codes."),
                "subject": text("A server (SITE/NAME), scope, address or interface."),
                "parameters": parameters, "message": text("What is wrong, in English."),
            ], optional: ["advice": text("What to do.")])
    }

    private static var health: Object {
        let state = text("`ok`, `unknown` or `issues`.")
        let checks: Object = ["type": "object", "additionalProperties": state]
        return object(["state": state, "checks": checks, "issues": issues])
    }

    private static var status: Object {
        let scope = object(
            ["scope": text("The scope."), "records": count("Live records.")],
            optional: ["unsent": count("Its records that the centre has not confirmed, if any.")])
        return response(
            [
                "mesh": text("The mesh's name."), "mesh_id": text("The mesh's identity."),
                "node": text("The server's name."), "id": text("Its identity."),
                "site": text("Its site."), "role": role, "version": text("The version of meshd."),
                "incarnation": text("Identifies this process."),
                "uptime_seconds": real("Seconds since the start."),
                "linked": count("Linked peers."),
                "scopes": OpenAPI.list(scope, "The stored scopes."),
                "disk_bytes": count("Size of the database."),
                "disk_free_bytes": count("Free space on its disk."),
                "holes": count("Corrupt records that wait to be fetched again."),
                "interfaces": texts("Interfaces that send beacons."),
                "addresses": list("Address", "Dialled addresses."), "trouble": lines,
            ],
            optional: unsent.merging([
                "centre": text("On a partition: the site of its applications."),
                "gateway": text("The server that links this site to others."),
                "clock_offset_seconds": real("How far the peers' clocks are ahead, at the median."),
                "centre_reachable": flag("Whether it is central or reaches a central server."),
                "issues": issues, "health": OpenAPI.reference("Health"),
            ]) { $1 })
    }

    private static var peer: Object {
        let state: Object = ["type": "string", "enum": PeerState.allCases.map(\.rawValue)]
        return object(
            [
                "node": text("The server's name."), "id": text("Its identity."),
                "site": text("Its site."), "role": role, "groups": texts("Its groups."),
                "state": state, "path": text("`lan ADDRESS`, `wan ADDRESS`, `via NODE` or `-`."),
            ],
            optional: unsent.merging([
                "state_seconds": real("Seconds in that state."),
                "rtt_seconds": real("The round-trip time."),
                "behind": count("User records that it lacks and this server has."),
                "behind_seconds": real("The age of that figure."),
                "report_seconds": real("The age of its last health report."),
                "trouble": texts("The issue codes in that report."),
                "disk_free_bytes": count("Free space on its disk."),
                "content": text("`ok`, `failed`, or current channels of all, such as `2/3`."),
                "last_sync_seconds": real("Seconds since both were found in sync."),
                "clock_offset_seconds": real("How far its clock is ahead of this host's."),
                "version": text("Its version of meshd."), "health": OpenAPI.reference("Health"),
            ]) { $1 })
    }

    private static var peers: Object {
        response(
            [
                "node": text("The responding server."),
                "peers": list("Peer", "All servers, by site and name."), "trouble": lines,
            ], optional: ["issues": issues, "missing": missing])
    }

    private static var site: Object {
        let trouble = object(
            [
                "node": text("The server."), "code": text("The issue code."),
                "detail": text("What is wrong, in English."),
            ], optional: ["issue": OpenAPI.reference("Issue")])
        return object(
            [
                "site": text("The site's name."),
                "state": text("`dark`, `partly`, `troubled`, `behind`, `unknown` or `well`."),
                "servers": count("Its servers."), "alive": count("Its reachable servers."),
                "versions": texts("The versions of meshd there."),
                "trouble": OpenAPI.list(trouble, "The issues of its servers."),
            ],
            optional: unsent.merging([
                "state_seconds": real("Seconds since it became `dark` or `partly`."),
                "behind": count("The most user records that one of its servers lacks."),
                "behind_seconds": real("The age of that figure."),
            ]) { $1 })
    }

    private static var sites: Object {
        response(
            ["node": text("The responding server."), "sites": list("Site", "Worst first.")],
            optional: ["missing": missing])
    }

    private static var address: Object {
        object(
            [
                "address": text("HOST:PORT."),
                "rung": text("Its source: `seed`, `beacon`, `remembered` or `told`."),
                "dials": count("Connection attempts."), "failures": count("Consecutive failures."),
            ],
            optional: [
                "node": text("The server last met there."),
                "code": text("Why the last attempt failed, as a code."),
                "error": text("The same in English."),
            ])
    }

    private static var why: Object {
        response(
            [
                "subject": text("What was diagnosed."),
                "code": text("The cause. Only `in_step` and `relayed` are healthy."),
                "detail": text("The cause in English."),
                "addresses": list("Address", "The addresses that were tried."),
            ], optional: ["next": text("What to do."), "issue": OpenAPI.reference("Issue")])
    }

    private static var discovery: Object {
        let interface = object(
            [
                "name": text("The interface."), "address": text("The beacons' source address."),
                "sent": count("Beacons sent."), "lost": count("Beacons that could not be sent."),
                "own": count("Own beacons that looped back."),
                "heard": count("Beacons of other servers."),
            ],
            optional: [
                "error": text("Why the last beacon could not be sent."),
                "heard_seconds": real("Seconds since the last beacon of another server."),
            ])
        let stranger = object([
            "host": text("Its address."), "code": text("Why it was rejected, as a code."),
            "reason": text("The same in English."), "count": count("How often."),
        ])
        return response(
            [
                "node": text("The server."), "is_enabled": flag("Whether multicast is on."),
                "interfaces": OpenAPI.list(interface, "Interfaces that send beacons."),
                "addresses": list("Address", "Dialled addresses."),
                "strangers": OpenAPI.list(stranger, "Rejected hosts."), "causes": lines,
            ], optional: ["issues": issues])
    }

    private static var digests: Object {
        let log = object([
            "node": text("The author."), "life": text("Its writer generation."),
            "incarnation": text("Deprecated; the same as `life`."),
            "frontier": count("Every sequence number up to this one is known."),
        ])
        let digest = object([
            "scope": text("The scope."), "root": text("The Merkle root; equal when in sync."),
            "records": count("Live records, including tombstones."),
            "logs": OpenAPI.list(log, "One for each author."),
        ])
        return response(["digests": OpenAPI.list(digest, "One for each scope.")])
    }

    private static var namespace: Object {
        object(
            [
                "name": text("The namespace."), "audience": text("`all`, `site` or `group:NAME`."),
                "writers": text("Who may write."), "merge": text("The merge kind."),
            ],
            optional: [
                "ack": text("The default acknowledgement level."), "id": text("The policy's ID."),
                "current": flag("Whether new writes use this policy."),
                "retain": text("How long log entries and tombstones are kept, such as `400d`."),
                "dropped": flag("Whether the namespace was dropped."),
                "obstacle": text("At a central server: what holds up the removal of records."),
                "document": text("The signed policy, hexadecimal."),
            ])
    }

    // MARK: Parts

    private static var unsent: [String: Object] {
        [
            "unsent": count("The site's records that the centre has not confirmed, if known."),
            "unsent_seconds": real("Seconds that the oldest of them has waited."),
        ]
    }

    static var role: Object { ["type": "string", "enum": ["central", "edge"]] }
    private static var issues: Object { list("Issue", "What is wrong; empty if healthy.") }
    private static var lines: Object { texts("The issues as lines of English.") }

    static func response(
        _ required: [String: Object], optional: [String: Object] = [:]
    ) -> Object {
        object(required.merging(["v": count("The API version.")]) { $1 }, optional: optional)
    }

    static func object(
        _ required: [String: Object], optional: [String: Object] = [:]
    ) -> Object {
        OpenAPI.object(required.merging(optional) { $1 }, required: required.keys.sorted())
    }

    static func text(_ description: String) -> Object { OpenAPI.text(description) }

    static func count(_ description: String) -> Object { OpenAPI.number(description) }

    static func real(_ description: String) -> Object {
        ["type": "number", "description": description]
    }

    static func flag(_ description: String) -> Object {
        ["type": "boolean", "description": description]
    }

    static func texts(_ description: String) -> Object {
        OpenAPI.list(["type": "string"], description)
    }

    private static func list(_ schema: String, _ description: String) -> Object {
        OpenAPI.list(OpenAPI.reference(schema), description)
    }
}
