// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// What a grant lets a node do.
package enum Verb: UInt8, CaseIterable, Sendable {
    /// Replicate a scope and serve it to applications.
    case read = 1
    /// Write records, if the namespace's policy admits the writer.
    case write = 2
    /// Write to namespaces that only the centre may write, and define namespaces.
    case govern = 3
}

/// One permission in a server's enrolment ticket. It allows a verb in a namespace and an audience,
/// which is the set of servers that share the records: one site, a group of sites or `@all`.
///
/// Names are matched exactly, never by prefix: a grant for site `1` does not cover site `10`.
package struct Grant: Hashable, Sendable {
    package let verb: Verb
    /// The namespace, or nil for every one.
    package let namespace: String?
    /// The audience, or nil for all audiences within `range`.
    package let audience: Audience?
    /// Limits the sites of a grant without an audience. `@all` and groups are not affected.
    package let range: SiteRange?

    private static let (everyAudienceTag, rangeTag): (UInt8, UInt8) = (0xff, 0xfe)

    package init(_ verb: Verb, namespace: String? = nil, audience: Audience? = nil) {
        self.verb = verb
        self.namespace = namespace
        self.audience = audience
        range = nil
    }

    /// Creates a permission for `@all`, every group and a range of sites.
    package init(_ verb: Verb, namespace: String? = nil, range: SiteRange) {
        (self.verb, self.namespace, audience, self.range) = (verb, namespace, nil, range)
    }

    package func covers(_ verb: Verb, _ scope: Scope) -> Bool {
        self.verb == verb && (namespace ?? scope.namespace) == scope.namespace
            && covers(scope.audience)
    }

    private func covers(_ other: Audience) -> Bool {
        if let range, case .site(let site) = other { return range.contains(site: site) }
        return (audience ?? other) == other
    }

    /// Whether the grant applies to every scope that `other` does, whatever their verbs.
    package func includesScopes(of other: Grant) -> Bool {
        guard (namespace ?? other.namespace) == other.namespace else { return false }
        if let wanted = other.audience { return covers(wanted) }
        return audience == nil && (range ?? .all).includes(other.range ?? .all)
    }

    func encode(to writer: inout WireWriter) {
        writer.u8(verb.rawValue)
        writer.short((namespace ?? "*").utf8)
        if let audience { return writer.audience(audience) }
        writer.u8(range == nil ? Self.everyAudienceTag : Self.rangeTag)
        range?.encode(to: &writer)
    }

    init(from reader: inout WireReader) throws(WireError) {
        guard let verb = Verb(rawValue: try reader.u8()) else { throw .invalid("verb") }
        let name = String(decoding: try reader.short(), as: UTF8.self)
        guard name == "*" || Name.isValidNamespace(name) else { throw .invalid("namespace") }
        var peek = reader
        let namespace = name == "*" ? nil : name
        switch try peek.u8() {
        case Self.everyAudienceTag:
            reader = peek
            self.init(verb, namespace: namespace)
        case Self.rangeTag:
            reader = peek
            self.init(verb, namespace: namespace, range: try SiteRange(from: &reader))
        default: self.init(verb, namespace: namespace, audience: try reader.audience())
        }
    }

    /// The grants of a non-central server: read `@all`, and read and write its site and groups.
    package static func edge(site: String, groups: [String]) -> [Grant] {
        let audiences = [Audience.all, .site(site)] + groups.sorted().map { .group($0) }
        return audiences.map { Grant(.read, audience: $0) }
            + audiences.dropFirst().map { Grant(.write, audience: $0) }
    }

    /// The grants of a central server, which may do everything.
    package static let central = Verb.allCases.map { Grant($0) }

    /// The grants of a shard of the centre: its range, its own site and the shared site `centre`.
    package static func partition(_ range: SiteRange, site: String, centre: String) -> [Grant] {
        Verb.allCases.flatMap { verb in
            [Grant(verb, range: range)] + [site, centre].map { Grant(verb, audience: .site($0)) }
        }
    }
}
