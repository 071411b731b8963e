// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshContent
internal import MeshHealth

/// The English text of a health issue: the phrases from which `issues.toml` composes `wording`.
///
/// `text` and `span` insert a parameter after a prefix, or nothing if the issue lacks it.
struct HealthText {
    let issue: HealthIssue

    init(_ issue: HealthIssue) { self.issue = issue }

    var view: IssueView {
        var parameters: [String: IssueView.Value] = [:]
        for (name, value) in issue.parameters {
            switch value {
            case .text(let text): parameters[name.rawValue] = .text(text)
            case .number(let number): parameters[name.rawValue] = .number(number)
            }
        }
        let (message, advice) = wording
        return IssueView(
            code: issue.code.rawValue, subject: subject, parameters: parameters, message: message,
            advice: advice)
    }

    // MARK: Replication

    var isSiteOffline: Bool { issue.text(.cause) == HealthIssue.siteOffline }

    var isStockStranded: Bool { issue.text(.cause) == HealthIssue.Code.stockStranded.rawValue }

    var dialAdvice: String {
        switch StableCode<WhyView>(rawValue: text(.cause, "")) {
        case .dnsFailed: "check the name, this host's DNS servers and the WAN link"
        case .webServer:
            "sign in to the network's captive portal or have this host exempted, and check that the port is that of mesh.listen"
        case .wrongMesh:
            "compare the line 'mesh' in 'meshctl status' on both servers; if it matches, one has missed too many secret rotations, so run 'meshctl keys send' on it"
        case .noCommonVersion:
            "upgrade the older server by hand, to 0.5.0 or later; it keeps its data"
        case .certificateRefused: "join that server again with a ticket of this mesh"
        case .ownAddress: "remove the address from this server's seeds"
        default: "check that meshd is running there and that no firewall blocks the TCP port"
        }
    }

    // MARK: Clients

    var requests: String {
        if issue.text(.cause) == LoopbackWatch.cause { return "a program on its own host" }
        let share: String? = issue.number(.percent).map {
            "\($0) % of the \(issue.text(.reason) ?? "requests")"
        }
        return (share ?? "most clients") + text(.token, " with the token ")
            + text(.namespace, ", such as in ")
    }

    var tokensDue: String {
        guard let count = issue.number(.count), count > 1 else { return "" }
        return "; \(count) tokens are due"
    }

    var extensionAdvice: String {
        "apply the fleet file if it declares the token, or else run: meshctl token extend \(issue.text(.token) ?? "NAME") \(siteOption) --days 365"
    }

    private var tokenAdvice: String {
        "give the clients a new token from the fleet file or else 'meshctl token create \(siteOption)', and revoke the old one"
    }

    var refusalAdvice: String {
        switch text(.cause, "") {
        case "token_expired": extensionAdvice
        case LoopbackWatch.cause:
            "give the program a token, or set http.loopback in the fleet file: 'open' admits every user of the host, and 'token' confirms the refusal"
        case "token_revoked", "unauthorised": tokenAdvice
        case "forbidden":
            "compare the grants in 'meshctl token list \(siteOption)' with the application's needs"
        case "needs_index":
            "declare the index that the response names in the fleet file, or without one run: meshctl index create"
        case "schema_violated":
            "correct the application, or the schema in the fleet file or else with 'meshctl schema'"
        case "unknown_namespace":
            "correct the application, or declare the namespace in the fleet file; without one, run: meshctl namespace create"
        case "exists": "give the client unused keys; a reinstalled one may be repeating its numbers"
        case "host_refused": "add the name that the clients use to http.hosts"
        case RequestWatch.tlsNotOffered: "remove http.plaintext, or give the clients http: URLs"
        case let code:
            "see the response in the application's log"
                + (ErrorCode(rawValue: code).map { " (\($0.entry.meaning))" } ?? "")
        }
    }

    var urlFault: (cause: String, advice: String) {
        switch text(.cause, "") {
        case "loopback":
            (
                "it replaces a server of a site that serves the LAN, but listens only on loopback",
                "give it the site's settings and a TLS certificate, or set http.listen to confirm loopback"
            )
        case "certificate":
            (
                "its TLS certificate lacks that name or address",
                "add it to the site's hosts in the fleet file or with 'meshctl site certificate --host', or set http.urls to a name that it has"
            )
        case "host_refused": ("it refuses that host name", "add the name to http.hosts")
        case "scheme": ("the scheme does not match its TLS settings", "correct http.urls")
        default: ("it is not listening there", "check http.urls, http.listen and its firewall")
        }
    }

    // MARK: Connectors

    var connector: String { "the connector \(subject)" }

    /// A connector's subject is `SITE/PATH`.
    private var connectorPath: Substring { subject.drop { $0 != "/" }.dropFirst() }

    var siteName: String { String(subject.prefix { $0 != "/" }) }
    var siteOption: String { "--site \(siteName)" }

    private var bridgeOptions: String {
        issue.text(.namespace) == ConnectorKeys.defaultNamespace
            ? siteOption : siteOption + text(.namespace, " --namespace ")
    }

    var bridgeStatus: String { "see 'meshctl bridge status \(bridgeOptions)'" }

    func bridgeCommand(_ name: String) -> String {
        "meshctl bridge \(name) \(connectorPath) \(bridgeOptions)"
    }

    var statusRemoval: String {
        "meshctl delete\(text(.namespace, " ")) status/\(connectorPath) \(siteOption)"
    }

    // MARK: Phrases

    var subject: String { issue.subject }

    var reason: String { text(.reason, ": ") }

    var isUpgrade: Bool { issue.text(.channel) == UpgradeGate.channel }
    var release: String { text(.channel, " ") + text(.release, " ") }

    var port: String { issue.number(.port).map { " \($0)" } ?? "" }

    func text(_ name: HealthIssue.Parameter, _ prefix: String) -> String {
        issue.text(name).map { prefix + $0 } ?? ""
    }

    func counted(_ noun: String) -> String? {
        issue.number(.count).map { "\($0) \(noun)\($0 == 1 ? "" : "s")" }
    }

    func span(_ prefix: String, _ suffix: String = "") -> String {
        issue.number(.seconds).map { prefix + Self.time($0) + suffix } ?? ""
    }

    var unreachable: String {
        issue.number(.seconds) == nil ? "is unreachable" : span("has been unreachable for ")
    }

    var space: String {
        guard let free = issue.number(.free), let total = issue.number(.total) else { return "" }
        return ": \(free >> 20) of \(total >> 20) MiB free"
    }

    var dailyGrowth: String {
        issue.number(.rate).map { ": its use grows by \(max(1, $0 >> 20)) MiB a day" } ?? ""
    }

    var clockError: String {
        guard let seconds = issue.number(.seconds) else { return "more than two minutes off" }
        return "\(Self.time(seconds)) \(seconds < 0 ? "behind" : "ahead of") its peers"
    }

    var catchUpEstimate: String {
        guard let rate = issue.number(.rate), rate > 0, let count = issue.number(.count) else {
            return ""
        }
        return "; at \(rate) per second, that takes about \(Self.time(max(1, count / rate)))"
    }

    private static func time(_ signed: Int64) -> String {
        let seconds = signed.magnitude
        return switch seconds {
        case ..<120: "\(seconds) s"
        case ..<7200: "\((seconds + 30) / 60) min"
        case ..<172_800: "\((seconds + 1800) / 3600) h"
        default: "\((seconds + 43_200) / 86_400) days"
        }
    }
}
