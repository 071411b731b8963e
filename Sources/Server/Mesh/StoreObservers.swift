// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import MeshEngine
internal import MeshStore
internal import NIOPosix

extension MeshNode {
    /// Passes the store's news to the engine, the change feed and the content lane.
    func storeObservers(onFailure: @escaping @Sendable (StoreError) -> Void) -> Store.Observers {
        var observers = Store.Observers()
        let hub = changeHub
        observers.committed = { self.post(.committed($0)) }
        let content = contentLane
        observers.revoked = { list in
            self.post(.revoked(list))
            content.readAnew()
        }
        observers.fleetChanged = { state in
            self.post(.fleet(state))
            content.regroup()
        }
        // As long as another has what has rotted here, it is one disk from being lost.
        observers.damaged = { self.post(.syncNow) }
        observers.changed = { news in
            hub.notify()
            content.changed(news)
        }
        observers.failed = { error in
            if self.diskMonitor.confirmsRefusal() { return }
            if StorageMonitor(node: self).recoversFromFailure() { return }
            self.logger.log(.diskFailed, "The disk failed", metadata: ["error": "\(error)"])
            onFailure(error)
        }
        observers.mayWait = { MultiThreadedEventLoopGroup.currentEventLoop == nil }
        return observers
    }
}
