// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshClient
import MeshContent
import MeshCore
import MeshProcess

/// Works out which releases (versions) of a content channel are due, pending or replaced.
struct ChannelSchedule {
    /// Oldest first.
    let releases: [ReleaseView]
    /// The server's local time, in the format of activation times.
    let now: String

    init(_ channel: String, in view: ContentView) {
        releases = view.channels.first { $0.channel == channel }?.releases ?? []
        now = view.localTime ?? LocalMinute.text(at: Int64(Date().timeIntervalSince1970))
    }

    /// Whether an activation time names a minute that exists. `T24:00` is the end of a day.
    static func isValid(time: String) -> Bool {
        LocalMinute.isValid(time.replacing("T24:00", with: "T23:59"))
    }

    subscript(number: String) -> ReleaseView? { releases.last { $0.release == number } }

    func isFuture(_ release: ReleaseView) -> Bool { release.time > now }

    /// A time that is long past is probably mistyped. A day allows for late jobs and time zones.
    func risks(ofTime time: String) -> [String] {
        guard !time.isEmpty, let date = try? Date("\(now):00Z", strategy: .iso8601),
            time < String(date.addingTimeInterval(-86_400).formatted(.iso8601).prefix(16))
        else { return [] }
        return ["\(time) is over a day ago, so this release takes the live one's place at once"]
    }

    /// Returns a newer release that covers the same sites and is due no later than `release`.
    /// Servers activate the newest release that is due, so they then skip `release`.
    func replacement(of release: ReleaseView) -> ReleaseView? {
        releases.drop { $0.release != release.release }.dropFirst().first { later in
            !later.isHalted && later.time <= max(release.time, now)
                && [release.audience, "\(Audience.all)"].contains(later.audience)
        }
    }

    /// The scheduled releases that will activate, oldest first.
    var pending: [ReleaseView] {
        releases.filter { isFuture($0) && !$0.isHalted && replacement(of: $0) == nil }
    }

    /// The pending releases that a new one would cancel for at least some sites.
    func displaced(byTime time: String, for audience: Audience) -> [ReleaseView] {
        pending.filter { time <= $0.time && $0.mayOverlap(audience) }
    }

    /// The newest release that is due for some of the audience at an activation time.
    func release(atTime time: String, for audience: Audience) -> ReleaseView? {
        releases.last { $0.mayOverlap(audience) && $0.time <= max(time, now) }
    }

    /// The release that the audience is to serve just before a new one activates. If the new one is
    /// due, releases with the same files are skipped, because a return to them would undo nothing.
    func predecessor(of new: Release) -> ReleaseView? {
        releases.last {
            !$0.isHalted && $0.mayOverlap(new.audience)
                && (!isFuture($0) || $0.time < new.activateAt)
                && (new.activateAt > now || $0.manifest != "\(new.manifest)")
        }
    }
}

extension ReleaseView {
    /// The activation time; empty, and so earlier than any other, for an immediate release.
    var time: String { activateAt ?? "" }

    /// Whether two audiences may share a site. Group members are unknown here, so any group may.
    fileprivate func mayOverlap(_ other: Audience) -> Bool {
        guard case .site(let own) = Audience(audience), case .site(let name) = other else {
            return true
        }
        return own == name
    }
}
