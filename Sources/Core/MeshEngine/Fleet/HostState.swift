// SPDX-License-Identifier: Apache-2.0

package import MeshMembership

/// Whether the disk with the records completes writes. Free space is reported separately.
package enum DiskCondition: Hashable, Sendable {
    case working
    /// An operation has exceeded its deadline and has not returned.
    case stalled
    /// The file system refuses every write.
    case readOnly
}

/// The state of the host, which the shell measures and the engine reports.
package struct HostState: Sendable {
    /// The program's version, for people.
    package var program: String = ""
    /// The disk of the records; nil if its size is unknown.
    package var disk: ServerReport.Disk?
    /// The shell posts a new state as soon as this changes, without waiting for the disk.
    package var diskCondition: DiskCondition = .working

    /// Whether the process can open no file and accept no connection.
    package var lacksDescriptors: Bool = false

    /// Creates the state of a host that has not been measured.
    package init() {}
}
