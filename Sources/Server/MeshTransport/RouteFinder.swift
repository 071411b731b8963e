// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
package import MeshLink
internal import NIOCore
internal import Synchronization

/// The saved addresses at which DNS names last worked, and a callback that saves changes.
package struct AddressStorage: Sendable {
    let initial: AddressCache
    let save: @Sendable (AddressCache) -> Void

    /// - Parameter save: is called after each link to a name, in order. It must not block.
    package init(
        initial: AddressCache = AddressCache(),
        save: @escaping @Sendable (AddressCache) -> Void = { _ in }
    ) {
        self.initial = initial
        self.save = save
    }
}

/// IP addresses that one connection attempt tries in parallel.
struct Route: Sendable {
    let addresses: [Address]
    /// The address under which `DialHistory` records this route's timeouts and segment size.
    let key: Address
}

/// Dials the addresses that a name resolves to, and then those at which it last worked.
final class RouteFinder: Sendable {
    /// Establishes a link, and returns the address that it connected to.
    typealias Attempt = @Sendable (Route) async throws(DialError) -> Address?

    private let names = NameCache()
    private let working: Mutex<AddressCache>
    private let save: @Sendable (AddressCache) -> Void
    private let isCentral: Bool

    init(storage: AddressStorage, isCentral: Bool) {
        working = Mutex(storage.initial)
        save = storage.save
        self.isCentral = isCentral
    }

    func reach(_ name: Address, attempt: Attempt) async throws(DialError) {
        guard HostPort.address(name.bareHost, port: Int(name.port)) == nil else {
            _ = try await attempt(Route(addresses: [name], key: name))
            return
        }
        let previous = working.withLock { $0[name] }
        var answer: [Address] = []
        do throws(DialError) {
            answer = try await names.resolve(name, hasFallback: !previous.isEmpty).get()
            let connected = try await attempt(Route(addresses: answer, key: name))
            remember(answer, connected: connected, for: name)
        } catch {
            if case .alreadyLinked = error.linkError { throw error }
            let untried = previous.filter { !answer.contains($0) }
            guard let key = untried.min(), error.linkError?.isRootUpdate != true else {
                throw error
            }
            try await fallBack(
                on: Route(addresses: untried, key: key), after: error, attempt: attempt)
        }
    }

    private func fallBack(
        on route: Route, after failure: DialError, attempt: Attempt
    ) async throws(DialError) {
        do throws(DialError) { _ = try await attempt(route) } catch {
            if case .alreadyLinked = error.linkError { throw error }
            throw failure.combined(withFallback: error, at: route.addresses, isCentral: isCentral)
        }
    }

    private func remember(_ answer: [Address], connected: Address?, for name: Address) {
        let ordered = answer.filter { $0 == connected } + answer.filter { $0 != connected }
        working.withLock {
            $0.remember(ordered, for: name)
            save($0)
        }
    }
}
