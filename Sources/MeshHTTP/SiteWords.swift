// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshMembership

extension ServerReport.Trouble {
    /// The stable word of a trouble; of one that only later programs know, its number.
    var name: String {
        switch self {
        case .diskFull: "disk_full"
        case .diskLow: "disk_low"
        case .clockWrong: "clock_wrong"
        case .damaged: "damaged"
        case .copied: "copied"
        case .seedSilent: "seed_silent"
        default: "trouble_\(rawValue)"
        }
    }

    /// What a person is told of it.
    fileprivate func sentence(_ report: ServerReport.Content?) -> String {
        let free = report?.disk.map { ", \($0.free >> 20) MiB of \($0.total >> 20) are free" } ?? ""
        return switch self {
        case .diskFull: "its disk is full: it refuses writes\(free)"
        case .diskLow: "its disk is nearly full\(free)"
        case .clockWrong: "its clock is wrong by more than two minutes (there: timedatectl)"
        case .damaged: "records on its disk have rotted, and wait to be fetched again"
        case .copied: "another server runs with its keys: find the copy, and stop it"
        case .seedSilent: "a seed in its settings does not answer (there: meshctl discovery)"
        default: "it reports trouble \(rawValue), which only later programs know"
        }
    }
}

extension SiteView {
    init(_ site: SiteStanding) {
        let servers = site.servers
        self.init(
            site: site.site, state: .init(rawValue: site.verdict.rawValue),
            stateSeconds: site.inVerdictFor?.seconds, servers: servers.count,
            alive: servers.count { $0.state == .alive }, behind: site.lack?.count,
            behindSeconds: site.lack?.age.seconds,
            versions: Set(servers.compactMap(\.report?.program)).filter { !$0.isEmpty }.sorted(),
            trouble: Self.worthSaying(site).flatMap(Self.trouble))
    }

    /// The servers of which something is to be said: of a dark site one stands for all that are
    /// silent, but for those that had said before that something was wrong.
    private static func worthSaying(_ site: SiteStanding) -> [ServerStanding] {
        guard site.verdict == .dark, let first = site.servers.first else { return site.servers }
        return [first]
            + site.servers.dropFirst().filter { $0.report?.troubles.isEmpty == false }
    }

    private static func trouble(_ server: ServerStanding) -> [Trouble] {
        func one(_ code: String, _ detail: String) -> Trouble {
            Trouble(node: server.name, code: code, detail: detail)
        }
        var all = server.troubles.map { one($0.name, $0.sentence(server.report)) }
        switch server.state {
        case .away:
            let time = server.inStateFor.map { " for \(Diagnosis.time($0))" } ?? ""
            let last = server.report?.troubles.map(\.name).joined(separator: ", ") ?? ""
            all.append(
                one(
                    "away",
                    "it has been silent\(time)" + (last.isEmpty ? "" : "; it last reported \(last)")
                ))
        case .suspect: all.append(one("suspect", "it has not answered for a few seconds"))
        case .alive:
            guard let lack = server.lack else {
                let age = server.reportAge.map {
                    "has not said how it is for \(Diagnosis.time($0))"
                }
                all.append(one("silent", "it is there, and \(age ?? "has not said yet how it is")"))
                break
            }
            guard lack.count > SiteStanding.lackUsual else { break }
            let time = lack.age < .seconds(1) ? "" : " \(Diagnosis.time(lack.age)) ago"
            all.append(
                one("behind", "it lacks \(lack.count) records of what is here\(time)"))
        case .left, .revoked: break
        }
        return all
    }
}
