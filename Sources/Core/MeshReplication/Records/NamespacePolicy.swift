// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto
package import MeshTrust

/// Identifies a policy by the hash of its namespace and content.
///
/// Every commit names the policy under which it was written and is always validated against that
/// one, even if the namespace got another policy during a network partition.
package struct PolicyID: Hashable, Comparable, Sendable {
    package let hash: Digest

    package static let builtIn = PolicyID(.zero)

    package init(_ hash: Digest) { self.hash = hash }

    package static func < (lhs: PolicyID, rhs: PolicyID) -> Bool { lhs.hash < rhs.hash }
}

extension PolicyID: CustomStringConvertible {
    package var description: String { String(hash.description.prefix(8)) }
}

/// Who stores a namespace, who may write it and how it merges. See also `PolicyDocument`.
package struct NamespacePolicy: Hashable, Sendable {
    package static let contentType = "application/vnd.mesh.policy"
    /// The built-in namespace for policies and other mesh-wide configuration.
    package static let meshNamespace = "_mesh"
    /// The scope that stores the policies on every node.
    package static let scope = Scope(namespace: meshNamespace, audience: .all)

    /// How a namespace is divided into scopes, which are the units of replication.
    package enum AudienceRule: Hashable, Sendable {
        /// One scope, held by every node.
        case all
        /// A scope for each site.
        case site
        /// One scope, for one group.
        case group(String)
        /// A scope for every audience. Only built-in namespaces use this, so it has no encoding.
        case each

        package var name: String {
            switch self {
            case .all: "all"
            case .site: "site"
            case .group(let group): "group:\(group)"
            case .each: "each"
            }
        }

        package init?(name: String) {
            let parts = name.split(separator: ":", omittingEmptySubsequences: false)
            switch parts.count {
            case 1 where name == "all": self = .all
            case 1 where name == "site": self = .site
            case 2 where parts[0] == "group" && Name.isValid(parts[1]):
                self = .group(String(parts[1]))
            default: return nil
            }
        }
    }

    package enum Writers: UInt8, CaseIterable, Sendable {
        /// Nodes with a `govern` grant for the scope.
        case central = 1
        /// Nodes with a `write` grant for the scope.
        case site = 2
        /// Nodes with a `write` grant for any scope of the namespace.
        case any = 3
        /// No node: the namespace is retired.
        case nobody = 4

        package var name: String {
            switch self {
            case .central: "central"
            case .site: "site"
            case .any: "any"
            case .nobody: "nobody"
            }
        }

        package init?(name: String) {
            guard let rule = Self.allCases.first(where: { $0.name == name }) else { return nil }
            self = rule
        }
    }

    package let audience: AudienceRule
    package let writers: Writers
    package let merge: MergeKind

    package init(audience: AudienceRule, writers: Writers, merge: MergeKind) {
        self.audience = audience
        self.writers = writers
        self.merge = merge
    }

    /// The policy of `meshNamespace`, which no record can change.
    package static let mesh = NamespacePolicy(audience: .all, writers: .central, merge: .log)

    /// For content releases. Any node may publish one, because it has its own signatures.
    package static let content = NamespacePolicy(audience: .each, writers: .any, merge: .log)

    /// For revocations. Any node may publish one, because it has its own signature.
    package static let revocations = NamespacePolicy(audience: .all, writers: .any, merge: .log)

    /// For a site's client tokens, whose records can be neither changed nor deleted.
    package static let tokens = NamespacePolicy(audience: .site, writers: .site, merge: .log)

    /// For the status reports that each site writes, and for inquiries.
    package static let status = NamespacePolicy(audience: .site, writers: .site, merge: .register)

    /// For the periodic heartbeat that central servers write.
    package static let fresh = NamespacePolicy(audience: .all, writers: .central, merge: .register)

    /// For the lists in which central servers name the obsolete records that every server removes.
    package static let purgeLists = NamespacePolicy(
        audience: .each, writers: .central, merge: .register)

    package static let indexNamespace = "_indexes"
    package static let schemaNamespace = "_schemas"
    /// Holds the named SQL statements that clients may run.
    package static let statementNamespace = "_statements"
    /// A pseudo-namespace without records. A token with a grant for it may run any SQL query.
    package static let sqlGrant = "_sql"
    /// The policy of the index, schema and statement namespaces.
    package static let indexes = NamespacePolicy(
        audience: .all, writers: .central, merge: .register)

    package static func key(of namespace: String) throws(KeyError) -> RecordKey {
        try RecordKey("namespaces/\(namespace)")
    }

    /// The inverse of `key(of:)`. Returns nil if the key is not that of a policy.
    package static func namespace(of key: RecordKey) -> String? {
        let parts = key.description.split(separator: "/", omittingEmptySubsequences: false)
        guard parts.count == 2, parts[0] == "namespaces", Name.isValidNamespace(parts[1]) else {
            return nil
        }
        return String(parts[1])
    }

    /// The bytes that `PolicyID` hashes and that a `PolicyDocument` contains.
    package var encoded: [UInt8] {
        var writer = WireWriter()
        switch audience {
        case .all: writer.u8(0)
        case .site: writer.u8(1)
        case .group(let name):
            writer.u8(2)
            writer.short(name.utf8)
        case .each: preconditionFailure("no record has this rule")
        }
        writer.u8(writers.rawValue)
        writer.u8(merge.rawValue)
        writer.u8(0)
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes)
        switch try reader.u8() {
        case 0: audience = .all
        case 1: audience = .site
        case 2: audience = .group(try reader.name("group"))
        default: throw .invalid("audience rule")
        }
        guard let writers = Writers(rawValue: try reader.u8()) else { throw .invalid("writers") }
        guard let merge = MergeKind(rawValue: try reader.u8()) else { throw .invalid("merge") }
        self.writers = writers
        self.merge = merge
        guard try reader.u8() == 0 else { throw .invalid("extension") }
        try reader.finish()
    }

    /// The namespace's scope for a site. `site` matters only under `AudienceRule.site`.
    package func scope(of namespace: String, site: String) -> Scope {
        switch audience {
        case .all, .each: Scope(namespace: namespace, audience: .all)
        case .site: Scope(namespace: namespace, audience: .site(site))
        case .group(let name): Scope(namespace: namespace, audience: .group(name))
        }
    }

    /// Whether `scope` is one of the scopes into which this policy divides a namespace.
    package func has(_ scope: Scope) -> Bool {
        switch (audience, scope.audience) {
        case (.all, .all), (.site, .site), (.each, _): true
        case (.group(let name), .group(let other)): name == other
        default: false
        }
    }

    package func id(for namespace: String, in mesh: MeshID) -> PolicyID {
        var writer = WireWriter()
        writer.short(namespace.utf8)
        writer.append(encoded)
        return PolicyID(Blake2b.hash(SigningContext.policy.message(mesh: mesh, body: writer.bytes)))
    }

    /// Whether any of a node's certificates allows it to write to a scope of this namespace.
    package func admits(_ certificates: [Certificate], to scope: Scope) -> Bool {
        certificates.contains { admits($0, to: scope) }
    }

    private func admits(_ certificate: Certificate, to scope: Scope) -> Bool {
        switch writers {
        case .central: certificate.allows(.govern, scope)
        case .site: certificate.allows(.write, scope)
        case .any:
            certificate.ticket.grants.contains {
                let coversAllNamespaces: Bool = $0.namespace == nil
                return $0.verb == .write && (coversAllNamespaces || $0.namespace == scope.namespace)
            }
        case .nobody: false
        }
    }
}
