// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshAPI
import MeshClient

/// The API tokens of the sites in a fleet file. A change keeps the secret that the clients have.
///
/// A token that leaves the file is suspended and not revoked, so that a revert brings it back.
struct TokenSection: FleetSection {
    private let mesh: ManagedMesh
    private let issuer: TokenIssuer
    private let folder: String
    private let remembered: Set<String>
    private let now: UInt64 = SigningClock.now

    init?(observing mesh: ManagedMesh) {
        guard var client = mesh.client else { return nil }
        // The server would suspect a typo in each site that has not joined yet.
        client.onWarning = nil
        issuer = TokenIssuer(client: client)
        folder = mesh.out + "/tokens"
        self.mesh = mesh
        remembered = mesh.memory.names.filter { $0.hasPrefix("token ") }
    }

    /// An expired token is left out, because applying the file would make it valid again.
    func export(into file: inout FleetFile) async throws {
        let tokens: [String: TokenView] = try await issuer.all().currentByName
        var sites: [String: [TokenTerms: [String]]] = [:]
        for (name, token) in tokens.sortedByKey where token.end > now {
            guard file.sites[token.siteName] != nil else {
                Console.warn("left out the token \(name), because its site has no server")
                continue
            }
            sites[token.name, default: [:]][TokenTerms(of: token), default: []].append(
                token.siteName)
        }
        let shops: [String] = file.sites.filter { !$0.value.isCentral }.keys.sorted()
        file.tokens = sites.mapValues { byTerms in
            byTerms.sorted { $0.value.lexicographicallyPrecedes($1.value) }.map { terms, names in
                FleetFile.TokenGrant(
                    sites: names.count > 1 && names.sorted() == shops ? ["*"] : names,
                    allow: terms.allow, days: terms.days)
            }
        }
    }

    func steps(toward file: FleetFile) async throws -> [FleetStep] {
        var steps: [FleetStep] = []
        var undeclared: [String: TokenView]
        do { undeclared = try await issuer.all().currentByName } catch let problem as Problem
            where file.tokens.isEmpty && !mesh.prunesForeign && (remembered.isEmpty || !mesh.prunes)
        {
            // The list could yield no step that runs.
            mesh.leaveUnresolved("the tokens were not compared: \(problem.detail)")
            return [.postponing(Array(remembered))]
        }
        for (name, grants) in file.tokens.sortedByKey {
            for grant in grants {
                let terms = TokenTerms(allow: grant.allow, days: grant.days)
                for site in file.sites(of: grant) {
                    guard let token = undeclared.removeValue(forKey: "\(site)/\(name)") else {
                        steps.append(creation(of: name, at: site, terms))
                        continue
                    }
                    if let step = try recovery(of: token) { steps.append(step) }
                    if let step = change(of: token, to: terms) { steps.append(step) }
                }
            }
        }
        let removed: [TokenView] = undeclared.sortedByKey.map(\.value).filter {
            $0.end > now
                && (file.sites[$0.siteName] != nil || remembered.contains("token \($0.fullName)"))
        }
        return steps + removed.map(suspension)
    }

    private func file(of name: String, at site: String) -> SecretFile {
        SecretFile("\(folder)/\(site)/\(name).token")
    }

    private func creation(of name: String, at site: String, _ terms: TokenTerms) -> FleetStep {
        let file: SecretFile = file(of: name, at: site)
        // A restored centre cannot know what an offline site holds, so the file is the only sign.
        let risk: String =
            "\(file.path) exists, but its token was revoked or the centre lacks it; after a restore, wait until \(site) has reconnected"
        var step = FleetStep(.add, ["token \(site)/\(name)"], risks: file.exists ? [risk] : []) {
            try SecretFile.createFolder(folder)
            try FileManager.default.createPrivateDirectory(file.folder)
            let expiry: UInt64? = terms.days.map { TokenTerms.expiry(days: $0, from: now) }
            try await issuer.create(
                TokenView(name: name, allow: terms.allow, expiresMs: expiry), site: site, to: file)
            Console.notice("the secrets of new tokens are in \(folder)")
        }
        step.detail = "allows \(terms.allow.joined(separator: " "))"
        return step
    }

    private func recovery(of token: TokenView) throws -> FleetStep? {
        let file: SecretFile = file(of: token.name, at: token.siteName)
        guard try TokenIssuer.isStaged(oneOf: [token], in: file) else { return nil }
        return FleetStep(.add, ["token \(token.fullName)"]) { try TokenIssuer.finish(file) }
    }

    private func change(of token: TokenView, to terms: TokenTerms) -> FleetStep? {
        let change: TokenChange = terms.change(to: token, at: now)
        let details: [String] = [
            change.allow.map { "allows \($0.joined(separator: " "))" },
            change.expiresMs.map { "expires \($0 == 0 ? "never" : Console.date($0))" },
        ].compactMap(\.self)
        guard !details.isEmpty else { return nil }
        let lost: [String] = terms.withdrawn(from: token)
        var risks: [String] = lost.isEmpty ? [] : ["loses \(lost.joined(separator: " "))"]
        if let expiry = change.expiresMs, expiry != 0, expiry < token.end {
            let was: String = token.expiresMs.map { Console.date($0) } ?? "never"
            risks.append("expires sooner (was \(was)); to avoid that, change its 'days'")
        }
        let revival: String =
            "the old secret of \(token.fullName) works again; if it was stolen, run 'meshctl token revoke'"
        var step = FleetStep(
            .change, ["token \(token.fullName): \(details.joined(separator: ", "))"],
            risks: risks.map { "the token \(token.fullName) \($0)" },
            warnings: token.isSuspended ? [revival] : []
        ) {
            try await issuer.client.amendToken(token.name, change, site: token.site)
        }
        step.identity = [token.fullName, "\(token.end)"] + token.allow
        return step
    }

    private func suspension(of token: TokenView) -> FleetStep {
        let names: [String] = ["token \(token.fullName)"]
        let risk: String = "the token \(token.fullName) stops working until a file has it again"
        return FleetStep(.remove, names, risks: [risk], names: names) {
            do {
                try await issuer.client.amendToken(
                    token.name, TokenChange(suspend: true), site: token.site)
            } catch let problem as Problem where problem.status == 400 {
                throw Failure(
                    "cannot suspend \(token.fullName), which needs a centre with 0.6 or later: \(problem.detail)"
                )
            }
        }
    }
}
