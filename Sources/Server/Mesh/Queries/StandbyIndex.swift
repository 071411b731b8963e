// SPDX-License-Identifier: Apache-2.0

package import Logging
internal import MeshIndex
package import MeshStore

/// Maintains the query indexes of a standby process, so that they are ready when it takes over.
package enum StandbyIndex {
    /// Keeps them current until the task is cancelled.
    package static func follow(
        _ store: any StandbyStore, in directory: DataDirectory, logger: Logger
    ) async {
        await StandbyIndexer(of: store, in: directory) { logger.log(.housekeepingFailed, "\($0)") }
            .run()
    }
}
