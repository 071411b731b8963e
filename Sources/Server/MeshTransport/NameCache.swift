// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Glibc
internal import MeshCore
internal import MeshLink
internal import NIOCore
internal import NIOPosix
internal import Synchronization

/// Resolves names outside the connect timeout, and uses the previous answer while DNS is slow.
/// At most one lookup runs for each address.
final class NameCache: Sendable {
    typealias Answer = Result<[Address], DialError>

    private struct Entry {
        var previous: Answer?
        var lookup: EventLoopFuture<Answer>?
    }

    private static let namesMax = 1024

    private let entries = Mutex<[Address: Entry]>([:])

    /// - Parameter hasFallback: whether the caller knows other addresses, and so would rather have
    ///   a failure than wait for a slow lookup.
    func resolve(_ address: Address, hasFallback: Bool) async -> Answer {
        let (lookup, previous) = entries.withLock { entries in
            if entries[address] == nil, entries.count >= Self.namesMax {
                entries = entries.filter { $0.value.lookup != nil }
            }
            let lookup = entries[address]?.lookup ?? start(address)
            entries[address, default: Entry()].lookup = lookup
            return (lookup, entries[address]?.previous)
        }
        let answer = lookup.eventLoop.makePromise(of: Answer.self)
        lookup.cascade(to: answer)
        let interim = previous ?? Self.failure(address, "DNS did not answer within 1 s")
        if hasFallback || (try? interim.get()) != nil {
            lookup.eventLoop.scheduleTask(in: .seconds(1)) { answer.succeed(interim) }
        }
        do { return try await answer.futureResult.get() } catch {
            return Self.failure(address, "\(error)")
        }
    }

    private func start(_ address: Address) -> EventLoopFuture<Answer> {
        // Use the global event loops, as a lookup cannot be cancelled and may outlive its caller.
        let promise = MultiThreadedEventLoopGroup.singleton.any().makePromise(of: Answer.self)
        DispatchQueue(label: "mesh.dns").async {
            let answer = Self.lookUp(address)
            self.entries.withLock { $0[address] = Entry(previous: answer) }
            promise.succeed(answer)
        }
        return promise.futureResult
    }

    private static func lookUp(_ address: Address) -> Answer {
        var hints = addrinfo()
        hints.ai_protocol = NIOBSDSocket.OptionLevel.tcp.rawValue
        var list: UnsafeMutablePointer<addrinfo>?
        let status = getaddrinfo(address.bareHost, "\(address.port)", &hints, &list)
        guard status == 0, let list else {
            return status == EAI_AGAIN
                ? failure(address, "no DNS server answers")
                : failure(address, String(cString: gai_strerror(status)), isTemporary: false)
        }
        defer { freeaddrinfo(list) }
        let found = sequence(first: list) { $0.pointee.ai_next }
            .compactMap { socketAddress(of: $0.pointee) }
            .compactMap { HostPort.dialable($0, port: address.port) }
        return found.isEmpty
            ? failure(address, "DNS returned no usable address", isTemporary: false)
            : .success(found)
    }

    private static func socketAddress(of entry: addrinfo) -> SocketAddress? {
        guard let raw = UnsafeRawPointer(entry.ai_addr) else { return nil }
        switch entry.ai_family {
        case AF_INET: return SocketAddress(raw.load(as: sockaddr_in.self))
        case AF_INET6: return SocketAddress(raw.load(as: sockaddr_in6.self))
        default: return nil
        }
    }

    private static func failure(
        _ address: Address, _ cause: String, isTemporary: Bool = true
    ) -> Answer {
        .failure(
            DialError(
                "cannot resolve '\(address.bareHost)': \(cause)",
                stage: .lookup(isTemporary: isTemporary)))
    }
}
