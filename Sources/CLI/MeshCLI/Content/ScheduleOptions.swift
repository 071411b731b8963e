// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient

/// What happens to scheduled releases that a new release would cancel.
struct ScheduleOptions: ParsableArguments {
    @Flag(help: "Keep scheduled releases, by signing them again with higher numbers.")
    var keepScheduled = false
    @Flag(help: "Consent to cancelling the scheduled releases that this release comes before.")
    var cancelScheduled = false

    func validate() throws {
        if keepScheduled, cancelScheduled {
            throw ValidationError("give either --keep-scheduled or --cancel-scheduled, not both")
        }
    }

    struct Plan {
        var kept: [ReleaseView] = []
        var risks: [String] = []
        /// To print once the new release is published.
        var notes: [String] = []
    }

    /// Decides what to do with the displaced releases.
    ///
    /// - Parameter isRevision: whether the new release plainly takes the place of a scheduled one.
    func plan(
        for displaced: [ReleaseView], isRevision: (ReleaseView) -> Bool = { _ in false }
    ) -> Plan {
        var plan = Plan()
        for release in displaced {
            let name = "release \(release.release), scheduled for \(release.time)"
            if isRevision(release) {
                plan.notes.append("replaces \(name)")
            } else if keepScheduled {
                plan.kept.append(release)
            } else if cancelScheduled {
                plan.notes.append("cancels \(name)")
            } else {
                plan.risks.append(
                    "this cancels \(name); --keep-scheduled keeps it (needs the publish keys), and --cancel-scheduled drops it"
                )
            }
        }
        return plan
    }
}
