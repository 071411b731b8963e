// SPDX-License-Identifier: Apache-2.0

package import MeshMembership

/// Whether the disk with the records completes writes. Free space is reported separately.
package enum DiskCondition: Hashable, Sendable {
    case working
    /// An operation has exceeded its deadline and has not returned.
    case stalled
    case readOnly
}

/// The state of the machine, which the runtime measures and the engine reports to peers.
package struct HostState: Sendable {
    package var softwareVersion: String = ""
    /// The disk that holds the database; nil if its size is unknown.
    package var disk: ServerReport.Disk?
    /// The runtime posts a new state as soon as this changes, without waiting for the disk.
    package var diskCondition: DiskCondition = .working

    /// Whether the process can open no file and accept no connection.
    package var lacksDescriptors: Bool = false

    package init() {}
}
