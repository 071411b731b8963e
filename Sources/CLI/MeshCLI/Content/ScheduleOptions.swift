// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient

/// What happens to scheduled releases that a new release would cancel.
struct ScheduleOptions: ParsableArguments {
    @Flag(help: "Keep scheduled releases, by signing them again with higher numbers.")
    var keepScheduled = false
    @Flag(help: "Cancel the scheduled releases that this release comes before.")
    var cancelScheduled = false

    func validate() throws {
        if keepScheduled, cancelScheduled {
            throw ValidationError("give either --keep-scheduled or --cancel-scheduled, not both")
        }
    }

    struct Plan {
        var kept: [ReleaseView] = []
        /// To print once the new release is published.
        var notes: [String] = []
    }

    /// Decides what to do with the displaced releases.
    ///
    /// Without a flag, an operator at a terminal must choose. A script gets a warning instead,
    /// because scripts written for earlier versions must still publish.
    ///
    /// - Parameter isRevision: whether the new release plainly takes the place of a scheduled one.
    func plan(
        for displaced: [ReleaseView], isRevision: (ReleaseView) -> Bool = { _ in false }
    ) throws -> Plan {
        var plan = Plan()
        for release in displaced {
            let name = "release \(release.release), scheduled for \(release.time)"
            if isRevision(release) {
                plan.notes.append("replaces \(name)")
            } else if keepScheduled {
                plan.kept.append(release)
            } else if cancelScheduled {
                plan.notes.append("cancels \(name)")
            } else if Console.isInteractive {
                throw Failure(
                    """
                    this would cancel \(name); nothing was published
                    --keep-scheduled publishes now and still activates the scheduled files at their time (needs the publish keys)
                    --cancel-scheduled publishes now and drops the scheduled release
                    """)
            } else {
                plan.notes.append(
                    "warning: this cancels \(name); publish it again to restore it, and pass --keep-scheduled or --cancel-scheduled in future"
                )
            }
        }
        return plan
    }
}
