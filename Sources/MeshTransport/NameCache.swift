// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Glibc
internal import MeshCore
internal import MeshLink
internal import NIOCore
internal import NIOPosix
internal import Synchronization

/// Resolves names outside the connect timeout, and falls back on the last answer while DNS is slow
/// or down. At most one lookup runs for each address.
final class NameCache: Sendable {
    private struct Entry {
        var addresses: [SocketAddress] = []
        var lookup: EventLoopFuture<[SocketAddress]>?
    }

    private static let namesMax = 1024

    private let entries = Mutex<[Address: Entry]>([:])

    func resolve(_ address: Address, on loop: any EventLoop) async throws -> ResolvedName {
        let (lookup, previous) = entries.withLock { entries in
            if entries[address] == nil, entries.count >= Self.namesMax {
                entries = entries.filter { $0.value.lookup != nil }
            }
            let lookup = entries[address]?.lookup ?? start(address)
            entries[address, default: Entry()].lookup = lookup
            return (lookup, entries[address]?.addresses ?? [])
        }
        guard !previous.isEmpty else {
            return ResolvedName(addresses: try await lookup.get(), loop: loop)
        }
        let answer = lookup.eventLoop.makePromise(of: [SocketAddress].self)
        lookup.eventLoop.scheduleTask(in: .seconds(1)) { answer.succeed(previous) }
        lookup.recover { _ in previous }.cascade(to: answer)
        return ResolvedName(addresses: try await answer.futureResult.get(), loop: loop)
    }

    private func start(_ address: Address) -> EventLoopFuture<[SocketAddress]> {
        // A lookup cannot be cancelled, and may outlive the port's own event loop.
        let promise = MultiThreadedEventLoopGroup.singleton.any().makePromise(
            of: [SocketAddress].self)
        DispatchQueue(label: "mesh.dns").async {
            let result = Result { try Self.lookUp(address) }
            self.entries.withLock { entries in
                entries[address]?.lookup = nil
                if case .success(let found) = result { entries[address]?.addresses = found }
            }
            promise.completeWith(result)
        }
        return promise.futureResult
    }

    private static func lookUp(_ address: Address) throws -> [SocketAddress] {
        let host = address.bareHost
        var hints = addrinfo()
        hints.ai_protocol = NIOBSDSocket.OptionLevel.tcp.rawValue
        var list: UnsafeMutablePointer<addrinfo>?
        let status = getaddrinfo(host, "\(address.port)", &hints, &list)
        guard status == 0, let list else {
            let cause = status == EAI_AGAIN ? ": no DNS server answers" : ""
            throw DialError("cannot resolve '\(host)'\(cause)")
        }
        defer { freeaddrinfo(list) }
        return sequence(first: list) { $0.pointee.ai_next }.compactMap { entry -> SocketAddress? in
            guard let raw = UnsafeRawPointer(entry.pointee.ai_addr) else { return nil }
            switch entry.pointee.ai_family {
            case AF_INET: return SocketAddress(raw.load(as: sockaddr_in.self), host: host)
            case AF_INET6: return SocketAddress(raw.load(as: sockaddr_in6.self), host: host)
            default: return nil
            }
        }
    }
}

/// Hands resolved addresses to NIO, which tries them in parallel (RFC 8305).
struct ResolvedName: Resolver, Sendable {
    let addresses: [SocketAddress]
    let loop: any EventLoop

    func initiateAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        loop.makeSucceededFuture(addresses.filter { $0.protocol == .inet })
    }

    func initiateAAAAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        loop.makeSucceededFuture(addresses.filter { $0.protocol == .inet6 })
    }

    func cancelQueries() {}
}
