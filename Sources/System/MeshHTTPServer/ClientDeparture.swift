// SPDX-License-Identifier: Apache-2.0

internal import Synchronization

/// Tells the handler of a connection's current request that its client has gone.
package final class ClientDeparture: Sendable {
    private struct State {
        var hasHappened: Bool = false
        var notify: (@Sendable () -> Void)?
    }

    private let state: Mutex<State> = Mutex(State())

    /// Replaces the observer of the previous request. It is called at once if the client has gone.
    package func observe(_ notify: @escaping @Sendable () -> Void) {
        let hasHappened: Bool = state.withLock { state in
            state.notify = notify
            return state.hasHappened
        }
        if hasHappened { notify() }
    }

    func announce() {
        let notify: (@Sendable () -> Void)? = state.withLock { state in
            state.hasHappened = true
            return state.notify
        }
        notify?()
    }
}
