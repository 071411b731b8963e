// SPDX-License-Identifier: Apache-2.0

internal import Mesh
internal import MeshAPI
internal import MeshCore
internal import MeshHTTPServer
internal import MeshTrust
internal import NIOHTTP1

/// Routes requests among the central servers, so that a client can connect to any of them.
///
/// The central servers are divided into shards, which the API calls partitions. Each shard owns the
/// sites in a hash range. A route's `Placement` says whether a request is handled locally,
/// forwarded to one shard, or sent to all shards.
struct ShardRequestRouter: Sendable {
    /// The header by which a client chooses the shard, if its request is not about a single site.
    private static let shardHeader = FieldName("Mesh-Partition")

    let resources: Resources
    private var shards: ShardService { resources.shards }
    private var forwarder: ShardForwarder { ShardForwarder(resources: resources) }

    /// Returns a warning if `Mesh-Partition` names a shard that this route cannot forward to.
    func warning(about request: Request, to route: Route) -> String? {
        guard let name = request.headers[Self.shardHeader] else { return nil }
        let ticket = resources.ticket
        let mayForward: Bool = resources.mayForwardToShards
        let isSupported: Bool =
            switch route.placement {
            case .local: name == ticket.site
            case .feed: !mayForward && name == ticket.site
            default: mayForward || name == ticket.site
            }
        return isSupported ? nil : HeaderCheck.warning(ignoring: Self.shardHeader.text)
    }

    /// Returns nil, without reading the database, if this server handles the request alone.
    func dispatch(_ call: Call, to route: Route) -> HandlerResult? {
        guard resources.mayForwardToShards, !route.placement.isLocal else { return nil }
        guard shards.hasMap else {
            return .later {
                try await shards.waitForMap()
                guard let routed = dispatch(call, to: route) else {
                    return try await forwarder.local(call)
                }
                return try await routed.response()
            }
        }
        // A cursor may date from a time with more shards, so use `MergedFeed` even with one shard.
        if case .feed(let make) = route.placement {
            return .later { try await make(try MergedFeed(call, forwarder: forwarder)) }
        }
        guard shards.needsOtherShards else { return nil }
        let site = Self.site(of: call, route)
        if let name = call.request.headers[Self.shardHeader], site == nil || site == "*" {
            return .later { try await response(to: call, fromShard: name) }
        }
        if let site, Name.isValid(site) { return forward(call, toOwnerOf: site) }
        switch route.placement {
        case .site: return site == "*" ? .later { try await respondPartially(call, route) } : nil
        case .partial: return .later { try await respondPartially(call, route) }
        case .checkedByHandler:
            return .later { try await forwarder.local(omittingOtherShards(call)) }
        case .scope: return forward(call, toOwnerOf: Self.site(inScope: call.name))
        case .serverIfQualified:
            // The handler reports a malformed name.
            guard (try? call.subject())?.contains("/") == true else { return nil }
            return .later { try await routeByServer(call, .serverOrCentral) }
        case .server, .serverOrCentral, .diagnosis:
            return .later { try await routeByServer(call, route.placement) }
        case .revocation: return .later { try await revoke(call) }
        case .erasure:
            return forward(call, toOwnerOf: resources.erasures.site(of: call.request.body))
        case .allShards(let merge):
            return .later { try await ScatterGather.response(to: call, forwarder, merge: merge) }
        case .local, .selectedShard, .replicated, .feed: return nil
        }
    }

    private static func site(of call: Call, _ route: Route) -> String? {
        let parameter = route.queryNames.contains(Parameter.site.name) ? call.site : nil
        guard route.traits.contains(.siteInBody) else { return parameter }
        return (try? site(inJSON: call.request.body)) ?? parameter
    }

    static func site(inJSON body: [UInt8]) throws -> String? {
        var json = try StrictJSON(body)
        return try json.enter(member: "site") ? json.text() : nil
    }

    static func site(inScope text: String) -> String? { Scope(text)?.siteName }

    /// Forwards the call to the shard that owns `site`. Returns nil if it should be handled here.
    private func forward(_ call: Call, toOwnerOf site: String?) -> HandlerResult? {
        let ticket = resources.ticket
        guard let site, site != ticket.site, site != ticket.defaultSite else { return nil }
        let range = shards.map.ownedRange(of: site)
        guard range.owner != shards.localShard else { return nil }
        return .later {
            var failure: (any Error)?
            if let owner = range.owner {
                do { return try await forwarder.response(to: call, from: owner) } catch {
                    failure = error
                }
            }
            throw Problem(
                .partitionUnavailable,
                "cannot reach the site \(site): \(MissingRange(range, failure).message)")
        }
    }

    private func response(to call: Call, fromOwnerOf site: String?) async throws -> Response {
        guard let forwarded = forward(call, toOwnerOf: site) else {
            return try await forwarder.local(call)
        }
        return try await forwarded.response()
    }

    private func response(to call: Call, fromShard name: String) async throws -> Response {
        guard shards.map.shards.contains(where: { $0.site == name }) else {
            throw Problem.notFound("there is no shard '\(name)'; see /v1/partitions")
        }
        guard name != shards.localShard else { return try await forwarder.local(call) }
        do { return try await forwarder.response(to: call, from: name) } catch {
            // Released versions of meshctl strip this prefix, so its wording must stay.
            throw Problem(.partitionUnavailable, "partition \(name) is unavailable: \(error)")
        }
    }

    /// Routes a request whose path names a server or a scope. The request goes to the shard that
    /// owns the site: `s12` for both `s12/a` and `orders@site/s12`. A name without a site is looked
    /// up in all shards. Only `.serverOrCentral` forwards a request about a central server.
    private func routeByServer(_ call: Call, _ placement: Placement) async throws -> Response {
        let isDiagnosis: Bool = if case .diagnosis = placement { true } else { false }
        let forwardsCentral: Bool = if case .serverOrCentral = placement { true } else { false }
        let subject = try call.subject()
        let site: String?
        if subject.contains("@") {
            site = Self.site(inScope: subject)
        } else if let slash = subject.firstIndex(of: "/") {
            site = String(subject[..<slash])
        } else {
            do { site = try await shards.directory.locate(subject)?.site } catch let error
                as MeshError where error.code == .partitionUnavailable && isDiagnosis
            {
                // The lookup failed, but `subject` may be a namespace or an address, not a server.
                guard let response = try? await diagnose(subject, call) else { throw error }
                return response
            }
            if site == nil, isDiagnosis {
                return try await diagnose(subject, call)
            }
        }
        let isCentral = shards.map.shards.contains { $0.site == site }
        let isHandledLocally = isCentral && !forwardsCentral
        return try await response(to: call, fromOwnerOf: isHandledLocally ? nil : site)
    }

    /// Diagnoses an address or a namespace. A per-site namespace is diagnosed on all shards.
    private func diagnose(_ subject: String, _ call: Call) async throws -> Response {
        guard Name.isValidNamespace(subject), try shards.directory.isKnownPerSite(subject) else {
            return try await forwarder.local(call)
        }
        return try await ScatterGather.response(to: call, forwarder) { try await $0.diagnosis() }
    }

    /// Sends a revocation to the revoked server's shard. The revocation refers to lists of the
    /// revoked server's commits, and that shard stores the lists.
    private func revoke(_ call: Call) async throws -> Response {
        if let id = resources.revocations.subject(of: call.request.body),
            // A revocation must take effect even if the shard cannot be found or reached. Ignore
            // such errors, and apply the revocation locally below.
            let server = try? await shards.directory.locate(id), !server.isCentral,
            let response = try? await response(to: call, fromOwnerOf: server.site)
        {
            return response
        }
        return try await forwarder.local(call)
    }

    private func omittingOtherShards(_ call: Call) -> Call {
        var call: Call = call
        call.omittedSites = OmittedSites(othersThan: shards)
        return call
    }

    /// The namespaces that a request names, including the one that a query joins.
    private func namespaces(of call: Call, _ route: Route) throws -> [String] {
        guard route.path.variables.last == .namespace else {
            // `?namespace=` names a namespace only if the route declares the parameter.
            return route.queryNames.contains("namespace") ? call.namespaces : []
        }
        guard route.traits.contains(.siteInBody) else { return [call.name] }
        return try resources.queries.namespaces(inBodyOf: call)
    }

    /// Responds with this shard's data. The response is marked as partial if shards may differ.
    private func respondPartially(_ call: Call, _ route: Route) async throws -> Response {
        let namespaces: [String] = try self.namespaces(of: call, route)
        let isPartial: Bool =
            try namespaces.isEmpty || namespaces.contains(where: shards.directory.isPerSite)
        let localCall: Call = isPartial ? omittingOtherShards(call) : call
        var response: Response
        do { response = try await forwarder.local(localCall) } catch
            where Problem(reporting: error).code == ErrorCode.notFound.rawValue
            && !route.traits.contains(.notFoundIsFinal)
        {
            // Another shard may have what this one lacks.
            response = Response(error: error)
        }
        if let omittedSites = localCall.omittedSites { try response.markPartial(omittedSites) }
        return response
    }
}
