// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshContent
internal import MeshHealth

/// The English text of a health issue. All such text is in this file. The helpers `text` and `span`
/// insert a parameter of the issue after a prefix, or nothing if the issue lacks that parameter.
struct HealthText {
    private let issue: HealthIssue

    init(_ issue: HealthIssue) { self.issue = issue }

    var view: IssueView {
        var parameters: [String: IssueView.Value] = [:]
        for (name, value) in issue.parameters {
            switch value {
            case .text(let text): parameters[name.rawValue] = .text(text)
            case .number(let number): parameters[name.rawValue] = .number(number)
            }
        }
        return IssueView(
            code: issue.code.rawValue, subject: subject, parameters: parameters, message: message,
            advice: advice)
    }

    private var message: String {
        switch issue.code {
        case .unsent:
            "\(subject) holds \(counted("record") ?? "records") that the centre has not received"
                + span("; the oldest has waited ")
        case .behind:
            "\(subject) is missing \(counted("record") ?? "records that other servers have")"
                + span(" and has not caught up for ") + catchUpEstimate
        case .centreUnreachable:
            "the centre \(unreachable), so new writes stay at this site"
                + (counted("record").map { "; \($0) unsent" } ?? "")
        case .noPeers: "no peer is linked, so \(subject) replicates nothing"
        case .seedSilent: "\(subject) cannot reach its seed\(text(.address, " "))\(reason)"
        case .away:
            "\(subject) \(unreachable)" + text(.reason, "; it last reported ")
                + (issue.text(.cause) == HealthIssue.Code.stockStranded.rawValue
                    ? "; stock is stranded at its site" : "")
        case .neighbourUnreachable:
            "\(subject) cannot be reached from its neighbour\(text(.servers, " "))"
                + (issue.text(.address).map { ", which dialled \($0)\(reason)" } ?? "")
        case .notReady: "\(subject) has not been ready for clients\(span(" for "))\(reason)"
        case .issuesOmitted:
            "the report of \(subject) lacks room for \(counted("issue") ?? "issues")"
        case .suspect: "\(subject) has stopped responding"
        case .silent: "\(subject) is up but has sent no health report\(span(" for "))"
        case .linkBlocked:
            "\(subject) answers UDP, but\(text(.servers, " ")) cannot connect to its TCP port\(port)"
        case .stockStranded:
            "\(subject) cannot sell some stock with a floor: its holder is unreachable, failing or catching up"
        case .urlFailing:
            "clients cannot use \(subject)\(text(.address, " at ")): \(urlFault.cause)"
        case .requestsRefused: "\(subject) refuses \(requests)\(text(.cause, ": "))"
        case .requestsSlow where issue.text(.cause) == "disk":
            "the disk of \(subject) is slow\(span(": each write waits at least "))"
        case .requestsSlow: "\(subject) takes seconds to answer \(requests)"
        case .restarting:
            "\(subject) keeps restarting: it crashed or was killed three times\(span(" in "))"
        case .tokenExpiring:
            "the token\(text(.token, " ")), which clients of \(subject) use, expires\(span(" in "))"
                + (issue.number(.count).flatMap { $0 > 1 ? "; \($0) tokens are due" : nil } ?? "")
        case .settingsNotApplied: "\(subject) has not applied its declared settings\(reason)"
        case .settingsInvalid: "\(subject) would not start with the settings on its disk\(reason)"
        case .siteVacant: "\(subject) was revoked, so its site has no server"
        case .contentBehind where isUpgrade, .contentFailed where isUpgrade:
            "\(subject) has not installed the upgrade\(reason)"
        case .contentBehind:
            "\(subject) is behind with\(release) and serves \(issue.text(.active) ?? "nothing")\(reason)"
        case .contentFailed: "\(subject) cannot serve\(release)\(reason)"
        case .diskStalled: "the disk of \(subject) does not respond, so it takes no writes"
        case .diskReadOnly: "the disk of \(subject) is read-only, so it takes no writes"
        case .expiryFailed: "\(subject) cannot delete records whose ttl has passed"
        case .fileMissing: "\(subject) lists a file whose content was deleted"
        case .noDescriptors: "\(subject) has no file descriptors left, so it accepts no connections"
        case .certificateExpiring:
            "the TLS certificate of \(subject) expires\(issue.number(.seconds) == nil ? " soon" : span(" in "))"
        case .certificateExpired:
            "the TLS certificate of \(subject) has expired, so clients reject it"
        case .rootSplit: "\(subject) cannot link, because two key rotations have split the mesh"
        case .changeConflict: "\(subject) holds conflicting changes\(text(.reason, " of "))"
        case .versionIncompatible:
            issue.text(.reason) ?? "\(subject) shares no protocol version with this server"
        case .notObserved: "\(subject) belongs to another site, whose health is not known here"
        case .diskFull: "the disk of \(subject) is full, so it refuses writes\(space)"
        case .diskLow: "the disk of \(subject) is nearly full\(space)"
        case .damaged:
            "\(subject) has \(counted("corrupt record") ?? "corrupt records") to fetch again from a peer"
        case .databaseRebuilt: "\(subject): \(issue.text(.reason) ?? "the database was rebuilt")"
        case .localStateCorrupt:
            "\(subject) cannot replace its corrupt file mesh.sqlite-notes\(text(.reason, ": "))"
        case .standbyMissing:
            "\(subject) has \(counted("running standby") ?? "too few standbys")"
                + (issue.number(.total).map { " and should have \($0)" } ?? "")
        case .backupOverdue: "a backup of \(subject) is overdue\(span("; the last was ", " ago"))"
        case .clockWrong: "the clock of \(subject) is \(clockError)"
        case .unknownTrouble:
            "\(subject) reports\(text(.cause, " ")), which only a newer release knows"
        case .revoked:
            rotationExpulsion?.message
                ?? "\(subject) was revoked and can no longer write or link\(reason)"
        case .locked: "\(subject) is locked and asks for its storage key\(text(.address, " from "))"
        case .replaced: "\(subject)\(text(.address, " at ")) was replaced but is still running"
        case .copied: "another server is running with the key of \(subject)"
        case .incident:
            "\(subject) has \(counted("open incident") ?? "an incident")\(text(.cause, ": "))"
        case .forked: "\(subject) signed conflicting commits: its disk was copied or restored"
        case .approvalPending: "\(subject)\(text(.address, " at ")) is waiting for approval"
        case .keyNotEscrowed:
            "no central server has confirmed that it holds the storage key of \(subject), which may stay locked after a power cut; \(counted("neighbour") ?? "no neighbour") confirmed"
        case .ticketReused:
            "two servers joined with the ticket of \(subject): \(text(.first, "").prefix(16)) was seen first here, \(text(.second, "").prefix(16)) is refused"
        case .connectorStopped: "\(connector) was stopped"
        case .connectorSilent: "\(connector) has not reported\(span(" for at least "))"
        case .connectorPaused: "\(connector) is paused"
        case .connectorFailing: "\(connector) is failing, and has been held up\(span(" for "))"
        case .connectorStandby: "\(connector) waits as a standby, but no bridge is active"
        case .connectorDuplicate: "two bridges run \(connector) at the same time"
        case .connectorGap: "\(connector) has missed some data"
        case .connectorWarning: "\(connector) has a warning"
        case .connectorDeadLetters: "\(connector) has \(counted("dead letter") ?? "dead letters")"
        case .connectorUnreadable: "the status of \(connector) is malformed or of a newer release"
        case .multicastDisabled:
            "multicast is turned off, so only seeds and known addresses are dialled"
        case .multicastBlocked:
            "\(subject):\(text(.servers, " ")) can be reached but not heard, so something blocks multicast"
        case .noInterface: "no interface with multicast is up"
        case .interfaceMissing: "discovery.interfaces names '\(subject)', which is not up"
        case .beaconSendFailed: "\(subject): beacons cannot be sent\(reason)"
        case .beaconUnreachable:
            "\(issue.text(.servers) ?? "a server") announces \(subject), which cannot be reached\(reason)"
        case .hostRejected:
            "\(subject)\(reason) (\(text(.cause, "")), \(counted("time") ?? "once"))"
        case .inSync:
            counted("linked server").map {
                "\(subject) was last verified\(span(" ", " ago")), on \($0)"
            }
                ?? "nothing keeps \(subject) from replicating"
        case .relayed: "\(subject) replicates through \(issue.text(.servers) ?? "neighbours")"
        case .left: "\(subject) has left the mesh or was replaced"
        case .syncPending: "the first sync with \(subject) has not finished"
        case .dialFailed:
            "\(counted("attempt") ?? "attempts") to connect to\(text(.address, " ")) failed\(reason)"
        case .notDialled: "\(subject) has not been dialled yet"
        case .noGrant:
            issue.text(.servers).map { "the certificate of \($0) does not grant \(subject)" }
                ?? "the certificate of \(subject) grants none of the records on this server"
        case .noReplica: "no linked server replicates \(subject)"
        case .policyUnknown: "the namespace of \(subject) is not defined on this server"
        }
    }

    private var advice: String? {
        switch issue.code {
        case .unsent: "check the WAN link, and run 'meshctl check' at the centre"
        case .behind: "if the number does not fall, run 'meshctl peers' on \(subject)"
        case .centreUnreachable: "check the WAN link, then run: meshctl why\(text(.servers, " "))"
        case .noPeers:
            "check that its ticket or mesh.seeds names a central server, then run: meshctl discovery"
        case .noReplica: "run: meshctl discovery"
        case .seedSilent:
            issue.text(.address).map { "run: meshctl why \($0)" }
                ?? "run: meshctl ask \(subject) discovery"
        case .neighbourUnreachable:
            "if both are running, the site is split: check the switch, VLANs, Wi-Fi client isolation and firewalls between them"
        case .away where issue.text(.cause) == HealthIssue.siteOffline:
            "check the site's power and WAN link first, as it may still be selling; only if the host is beyond repair, run: meshctl replace \(subject) --out new.ticket"
        case .away:
            "check its power and network, as it may only be cut off; if the host is beyond repair, run: meshctl replace \(subject) --out new.ticket"
        case .suspect, .notDialled: "in a few seconds, run: meshctl why \(subject)"
        case .silent, .notReady, .issuesOmitted: "run: meshctl ask \(subject) status"
        case .linkBlocked: "allow incoming TCP\(port) in the firewall of \(subject)"
        case .stockStranded: "run: meshctl rights status \(siteOption)"
        case .urlFailing: urlFault.advice
        case .requestsRefused: refusalAdvice
        case .requestsSlow: "check the load on its host, and its disk with 'iostat -x' and smartctl"
        case .restarting:
            "check its memory limit and power supply, and run 'journalctl -u holdfast' on it"
        case .tokenExpiring: extensionAdvice
        case .settingsNotApplied: "correct the fleet file, and run 'meshctl fleet apply'"
        case .settingsInvalid: "run 'meshd --check' on it, and correct that before it restarts"
        case .siteVacant: "join a new server there; otherwise this notice ends after 30 days"
        case .contentBehind, .contentFailed:
            "run: meshctl \(isUpgrade ? "upgrade status" : "content status" + text(.channel, " "))"
        case .diskStalled, .diskReadOnly: "run 'dmesg' on it; the disk may need replacing"
        case .certificateExpiring, .certificateExpired:
            "at the centre, run: meshctl site renew-certificates"
        case .expiryFailed: "check its disk; the line 'expiry_failed' in its log names the error"
        case .fileMissing: "its log names the upload; delete that file and restore it from a backup"
        case .noDescriptors: "restart it, and check LimitNOFILE and fs.file-max on its host"
        case .rootSplit: "with the key directory of its rotation, run here: meshctl keys merge"
        case .changeConflict: "set the intended value again, or run: meshctl fleet apply"
        case .versionIncompatible: "upgrade the older server"
        case .notObserved: "at the centre, run: meshctl why \(subject)"
        case .diskFull, .diskLow: "free some space\(text(.path, " in "))"
        case .damaged: "check the disk with smartctl, and keep a peer linked"
        case .localStateCorrupt: "check the disk and its free space, then restart the server"
        case .standbyMissing: "start meshd on the standby's host, or lower store.standbys"
        case .backupOverdue: "run 'meshctl backup' on it, or change backup.max.age"
        case .clockWrong: "run 'timedatectl' on it"
        case .unknownTrouble: "upgrade this server"
        case .revoked:
            rotationExpulsion?.advice
                ?? "to reuse the host, empty its data directory and join with a new ticket"
        case .locked: "if the host is where it belongs, run: meshctl unlock \(subject)"
        case .replaced: "stop it" + text(.path, "; its data is in ")
        case .incident: "run: meshctl incidents"
        case .copied, .forked: "if a copy is running, stop it"
        case .approvalPending:
            issue.text(.fingerprint).map { "give the fingerprint \($0) to the operator" }
                ?? "run: meshctl approve"
        case .keyNotEscrowed: "restore the link to the centre"
        case .ticketReused:
            "find out which is yours, then run: meshctl revoke OTHER --keep-ticket --keys KEYS"
        case .connectorStopped, .connectorSilent:
            "start meshbridge and check its log; if the connector is retired, run: \(statusRemoval)"
        case .connectorPaused: "\(bridgeStatus), then run: \(bridgeCommand("resume"))"
        case .connectorFailing, .connectorWarning: bridgeStatus
        case .connectorStandby: "start the other bridge, or end the session that locks the target"
        case .connectorDuplicate: "\(bridgeStatus), then stop or rename one of them"
        case .connectorGap:
            "\(bridgeStatus), replace the data, then run: \(bridgeCommand("acknowledge"))"
        case .connectorDeadLetters:
            "replay or discard them; to list them, run: \(bridgeCommand("dead-letters"))"
        case .connectorUnreadable: "upgrade this server, or run: \(statusRemoval)"
        case .multicastDisabled: "set discovery.enabled to turn it on"
        case .multicastBlocked:
            "check IGMP snooping, access points and firewalls for UDP port 7375"
        case .noInterface, .interfaceMissing, .beaconSendFailed: "check the cable and the address"
        case .beaconUnreachable: "check the firewall of that host"
        case .syncPending: "run 'meshctl sync' and try again"
        case .dialFailed: dialAdvice
        case .noGrant: "use another server, or add the site to the group (run: meshctl group add)"
        case .policyUnknown: "at the centre, run: meshctl namespace list"
        case .databaseRebuilt, .hostRejected, .inSync, .relayed, .left: nil
        }
    }

    private var rotationExpulsion: RotationExpulsion? {
        issue.text(.reason) == RotationExpulsion.reason ? RotationExpulsion(server: subject) : nil
    }

    private var dialAdvice: String {
        switch StableCode<WhyView>(rawValue: text(.cause, "")) {
        case .dnsFailed: "check the name, this host's DNS servers and the WAN link"
        case .webServer:
            "sign in to the network's captive portal or have this host exempted, and check that the port is that of mesh.listen"
        case .wrongMesh:
            "compare the line 'mesh' in 'meshctl status' on both servers; if it matches, one has missed too many secret rotations, so run 'meshctl keys send' on it"
        case .noCommonVersion: "upgrade the older server"
        case .certificateRefused: "join that server again with a ticket of this mesh"
        case .ownAddress: "remove the address from this server's seeds"
        default: "check that meshd is running there and that no firewall blocks the TCP port"
        }
    }

    // MARK: Clients

    private var requests: String {
        let share: String? = issue.number(.percent).map {
            "\($0) % of the \(issue.text(.reason) ?? "requests")"
        }
        return (share ?? "most clients") + text(.token, " with the token ")
            + text(.namespace, ", such as in ")
    }

    private var extensionAdvice: String {
        "run: meshctl token extend \(issue.text(.token) ?? "NAME") \(siteOption) --days 365"
    }

    private var tokenAdvice: String {
        "give the clients a new token from 'meshctl token create \(siteOption)', and revoke the old one"
    }

    private var refusalAdvice: String {
        switch text(.cause, "") {
        case "token_expired": extensionAdvice
        case "token_revoked", "unauthorised": tokenAdvice
        case "forbidden":
            "compare the grants in 'meshctl token list \(siteOption)' with the application's needs"
        case "needs_index": "create the index that the response names, with 'meshctl index create'"
        case "schema_violated": "correct the application, or the schema with 'meshctl schema'"
        case "unknown_namespace": "correct the application, or run: meshctl namespace create"
        case "exists": "give the client unused keys; a reinstalled one may be repeating its numbers"
        case "host_refused": "add the name that the clients use to http.hosts"
        case let code:
            "see the response in the application's log"
                + (ErrorCode(rawValue: code).map { " (\($0.entry.meaning))" } ?? "")
        }
    }

    private var urlFault: (cause: String, advice: String) {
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

    private var connector: String { "the connector \(subject)" }

    /// A connector's subject is `SITE/PATH`.
    private var connectorPath: Substring { subject.drop { $0 != "/" }.dropFirst() }

    private var siteOption: String { "--site \(subject.prefix { $0 != "/" })" }

    private var bridgeOptions: String {
        issue.text(.namespace) == ConnectorKeys.defaultNamespace
            ? siteOption : siteOption + text(.namespace, " --namespace ")
    }

    private var bridgeStatus: String { "see 'meshctl bridge status \(bridgeOptions)'" }

    private func bridgeCommand(_ name: String) -> String {
        "meshctl bridge \(name) \(connectorPath) \(bridgeOptions)"
    }

    private var statusRemoval: String {
        "meshctl delete\(text(.namespace, " ")) status/\(connectorPath) \(siteOption)"
    }

    // MARK: Phrases

    private var subject: String { issue.subject }

    private var reason: String { text(.reason, ": ") }

    private var isUpgrade: Bool { issue.text(.channel) == UpgradeGate.channel }
    private var release: String { text(.channel, " ") + text(.release, " ") }

    private var port: String { issue.number(.port).map { " \($0)" } ?? "" }

    private func text(_ name: HealthIssue.Parameter, _ prefix: String) -> String {
        issue.text(name).map { prefix + $0 } ?? ""
    }

    private func counted(_ noun: String) -> String? {
        issue.number(.count).map { "\($0) \(noun)\($0 == 1 ? "" : "s")" }
    }

    private func span(_ prefix: String, _ suffix: String = "") -> String {
        issue.number(.seconds).map { prefix + Self.time($0) + suffix } ?? ""
    }

    private var unreachable: String {
        issue.number(.seconds) == nil ? "is unreachable" : span("has been unreachable for ")
    }

    private var space: String {
        guard let free = issue.number(.free), let total = issue.number(.total) else { return "" }
        return ": \(free >> 20) of \(total >> 20) MiB free"
    }

    private var clockError: String {
        guard let seconds = issue.number(.seconds) else { return "more than two minutes off" }
        return "\(Self.time(seconds)) \(seconds < 0 ? "behind" : "ahead of") its peers"
    }

    private var catchUpEstimate: String {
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
