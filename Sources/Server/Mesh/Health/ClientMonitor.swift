// SPDX-License-Identifier: Apache-2.0

internal import MeshContent
internal import MeshCore
internal import MeshEngine
internal import MeshHealth
internal import MeshReplication
internal import MeshStore
internal import Synchronization

/// Collects what health checks need to know about clients: failed and slow requests, expiring
/// tokens, unusable URLs, invalid settings and repeated restarts.
package final class ClientMonitor: Sendable {
    package enum Caller: Sendable {
        case unauthenticated, local
        case token(String)
        case expired(String)
        case revoked(String)

        fileprivate var trafficToken: String? {
            switch self {
            case .unauthenticated, .revoked: nil
            case .local: ""
            case .token(let name), .expired(let name): name
            }
        }
    }

    /// The error code of a refusal, or nil for a slow response, and the request's namespace.
    package typealias Failure = (code: String?, namespace: String?)

    package static let slowNanoseconds: Int64 = RequestWatch.slowResponse.nanoseconds

    private let store: StoreReader
    private let disk: DiskMonitor
    private let directory: String
    private let clock: any NodeClock
    private let intervalNumber: Atomic<Int> = Atomic(0)
    private let urlChecks: Atomic<Int> = Atomic(0)
    private let tally: Mutex<RequestCounts> = Mutex(RequestCounts())
    private let state: Mutex<ClientFacts> = Mutex(ClientFacts())
    private let loopbackFile: LoopbackWatchFile
    private let loopbackWatch: Mutex<LoopbackWatch?> = Mutex(nil)

    init(
        store: StoreReader, disk: DiskMonitor, directory: String, loopbackFile: LoopbackWatchFile,
        clock: any NodeClock
    ) {
        self.loopbackFile = loopbackFile
        self.directory = directory
        self.store = store
        self.disk = disk
        self.clock = clock
    }

    var facts: ClientFacts {
        var facts: ClientFacts = state.withLock { $0 }
        facts.slowDiskSync = disk.watch.slowSync
        return facts
    }

    /// Whether a fault of the host, which is reported separately, would explain other failures.
    package var isHostFailing: Bool {
        store.suspension != nil || disk.watch.isFull || disk.lacksDescriptors
    }

    /// The number of the current counting interval.
    package var period: Int { intervalNumber.load(ordering: .relaxed) }

    package func count(
        _ caller: Caller, at host: String, isWrite: Bool, failure: Failure?, times: Int = 1
    ) {
        let flow = RequestCounts.ClientTraffic(token: caller.trafficToken, isWrite: isWrite)
        tally.withLock { tally in
            tally.count(flow, from: host, times: times)
            guard let failure else { return }
            let found: (cause: String?, token: String?) =
                switch caller {
                case .unauthenticated, .local: (failure.code, nil)
                case .token(let name): (failure.code, name)
                case .expired(let name): ("token_expired", name)
                case .revoked(let name): ("token_revoked", name)
                }
            tally.countFailure(
                flow, from: host, cause: found.cause, token: found.token,
                namespace: failure.namespace)
        }
    }

    package func countTLSHandshake(from host: String) {
        count(
            .unauthenticated, at: host, isWrite: false, failure: (RequestWatch.tlsNotOffered, nil))
    }

    /// Begins or continues the `LoopbackWatch`, unless the operator has made a choice.
    ///
    /// - Parameter needsToken: that choice; nil if `http.loopback` is not set.
    package func watchLoopback(chosen needsToken: Bool?) async {
        // `attempt` reports a failure of the store, so no error is lost here.
        _ = try? await store.readers.perform { [self] in
            store.attempt("keep the time of the upgrade") { try openLoopbackWatch(needsToken) }
        }
    }

    private func openLoopbackWatch(_ needsToken: Bool?) throws {
        if needsToken == false { return try loopbackFile.remove() }
        if loopbackFile.exists {
            guard needsToken == nil else { return }
            let saved: LoopbackWatch? = try loopbackFile.read()
            loopbackWatch.withLock { $0 = saved }
            return
        }
        let watch: LoopbackWatch? =
            needsToken == nil ? LoopbackWatch(version: meshVersion, startMs: store.nowMs) : nil
        // This comes first, so that a full disk does not hide a lockout.
        loopbackWatch.withLock { $0 = watch }
        try loopbackFile.save(watch)
    }

    private var isWatchingLoopback: Bool {
        loopbackWatch.withLock { $0?.isActive(in: meshVersion, atMs: store.nowMs) == true }
    }

    /// Restarts the watch with the next upgrade, because this one is being undone.
    func abandonLoopbackWatch() {
        guard isWatchingLoopback else { return }
        store.attempt("forget the time of the upgrade") { try loopbackFile.remove() }
    }

    package func countLocalRefusal() {
        if isWatchingLoopback { state.withLock { $0.localRefusal = clock.now } }
    }

    var locksOutLocalProgram: Bool { state.withLock { $0.locksOutLocalProgram(at: clock.now) } }

    package func record(failingURL: (url: String, cause: String)?) {
        state.withLock { $0.failingURL = failingURL }
        urlChecks.wrappingAdd(1, ordering: .sequentiallyConsistent)
    }

    /// - Parameter validity: that of the presented certificate, in seconds since 1970.
    package func record(
        publicCertificate validity: (start: Int64, end: Int64)?, fault: String?
    ) {
        let now = Int64(store.nowMs / 1000)
        let times: (lifetime: Duration, remaining: Duration)? = validity.map {
            (
                lifetime: Duration.seconds($0.end - $0.start),
                remaining: Duration.seconds($0.end - now)
            )
        }
        state.withLock { facts in
            facts.publicCertificate = times
            facts.publicCertificateFault = fault
        }
    }

    /// A URL counts as failing only after two checks.
    var hasCheckedURLs: Bool { urlChecks.load(ordering: .sequentiallyConsistent) >= 2 }

    func record(unappliedSettings reason: String?) {
        state.withLock { $0.unappliedSettings = reason }
    }

    /// The error is sent to other servers, so it must not quote the values of settings.
    package func record(settingsError: String?) {
        state.withLock { $0.settingsError = settingsError }
    }

    func record(starts: [UInt32]) { state.withLock { $0.starts = starts } }

    /// Runs until the task is cancelled. Blocks on the disk.
    func run() async {
        var known = KnownClients(in: directory)
        let hosts: Set<String> =
            store.attempt("read the list of clients") { try known.load() } ?? []
        state.withLock { $0.requests.remember(hosts, at: clock.now) }
        while (try? await clock.sleep(for: RequestWatch.interval)) != nil {
            let ended: RequestCounts = tally.withLock { exchange(&$0, with: RequestCounts()) }
            intervalNumber.wrappingAdd(1, ordering: .relaxed)
            let hasHostFault: Bool = isHostFailing
            state.withLock {
                $0.requests.add(hasHostFault ? RequestCounts() : ended, at: clock.now)
            }
            if hasHostFault { continue }
            store.attempt("read the expiry of tokens") { try readTokens() }
            let current: Set<String> = state.withLock { $0.requests.knownHosts }
            store.attempt("save the list of clients") { try known.save(current) }
        }
    }

    private func readTokens() throws {
        let tokens: [(token: AppToken, issued: UInt64)] = try SiteTokens(store: store).appTokens()
        let now: UInt64 = store.nowMs
        state.withLock { facts in
            facts.canTokensWrite = tokens.contains { token, _ in
                token.isValid(at: now) && token.canWrite
            }
            facts.tokensWithExpiry = tokens.filter { $0.token.expires > now }.map { token, issued in
                let end: Duration = .milliseconds(token.expires)
                return (token.name, end - .milliseconds(issued), end - .milliseconds(now))
            }
        }
    }
}
