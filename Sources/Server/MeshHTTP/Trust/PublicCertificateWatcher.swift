// SPDX-License-Identifier: Apache-2.0

internal import Logging
internal import Mesh
internal import MeshTLS
internal import MeshTrust
internal import MeshX509

/// Presents the public certificate that the centre has sent to this site, and reports the outcome.
/// After a failure, the previous certificate stays in use. Every method blocks on the disk.
struct PublicCertificateWatcher: Sendable {
    private static let interval: Duration = .seconds(5)
    /// Reading the host's roots is costly, so a verdict lasts this many seconds.
    private static let verdictLifetime: Int64 = 600

    private let certificates: PublicCertificates
    private let directory: TLSDirectory
    private let monitor: ClientMonitor
    private let server: String
    private let tls: ServerTLS?
    private let names: CertificateNames
    private let logger: Logger
    /// The order that was last carried out, and its certificate.
    private var applied: (id: String, certificate: X509Certificate?)?
    private var chain: [UInt8] = []
    /// When `chain` was verified, and its expiry or why it failed.
    private var verdict: (time: Int64, end: Int64?, failure: String?)?
    private var loggedFailure: String?

    /// Loads the stored certificate, so that the first connection gets it.
    init(node: MeshNode, tls: ServerTLS?, names: CertificateNames, logger: Logger) {
        self.certificates = node.tlsDirectory.ownPublicCertificates
        self.directory = node.tlsDirectory
        self.monitor = node.clients
        self.server = node.certificate.ticket.node
        self.tls = tls
        self.names = names
        self.logger = logger
        _ = load()
    }

    /// Runs until the task is cancelled.
    func run(on clock: any NodeClock) async {
        var watcher: PublicCertificateWatcher = self
        while !Task.isCancelled {
            await watcher.update()
            try? await clock.sleep(for: Self.interval, tolerance: .seconds(1))
        }
    }

    private mutating func update() async {
        let (delivery, fault) = load()
        // A failure of the store or the host is reported as a separate health issue.
        if monitor.isHostFailing { return }
        let certificate: X509Certificate? = applied?.certificate
        if certificate != nil { verify() }
        monitor.record(
            publicCertificate: certificate.map {
                (start: $0.notBefore, end: verdict?.end ?? $0.notAfter)
            },
            fault: fault?.reason ?? verdict?.failure)
        guard let delivery else { return }
        do { try await certificates.confirm(delivery, fault: fault) } catch {
            log("Cannot confirm the public certificate: \(error)")
        }
    }

    /// A host without roots cannot judge.
    private mutating func verify() {
        let (now, trust): (Int64, PublicTrust) = (directory.now, PublicTrust())
        if let verdict, abs(now - verdict.time) < Self.verdictLifetime { return }
        guard trust.roots != nil else { return }
        do { verdict = (now, try trust.expiry(of: chain, at: now), nil) } catch {
            verdict = (now, nil, "phones reject it: \(error)")
        }
    }

    private mutating func load() -> (PublicCertificates.Delivery?, PublicCertificateFault?) {
        var delivery: PublicCertificates.Delivery?
        do {
            delivery = try certificates.delivery()
            guard let found = delivery else { return (nil, nil) }
            let fault: PublicCertificateFault? = try apply(found)
            names.publicNames = PublicNames(
                certified: applied?.certificate?.subjectNames.domains ?? [],
                servers: try certificates.serverNames(), own: server)
            return (found, fault)
        } catch {
            log("Cannot load the public certificate: \(error)")
            return (delivery, .invalid)
        }
    }

    private mutating func apply(_ delivery: PublicCertificates.Delivery) throws
        -> PublicCertificateFault?
    {
        if delivery.id == applied?.id { return nil }
        guard let chain = delivery.chain else {
            tls?.removeNamed()
            applied = (delivery.id, nil)
            verdict = nil
            return nil
        }
        guard let tls else { return .noTLS }
        guard let key = delivery.key else { return .noKey }
        let certified = try CertifiedKey(chain: chain, key: key)
        let covered = PublicNames(certified: certified.certificate.subjectNames.domains)
        try tls.present(chain: certified.chain, key: key) { covered.covers($0) }
        applied = (delivery.id, certified.certificate)
        (self.chain, verdict) = (chain, nil)
        loggedFailure = nil
        let list: String = covered.hosts.joined(separator: ",")
        logger.log(
            .certificateRenewed, "Loaded the public certificate", metadata: ["names": "\(list)"])
        return nil
    }

    private mutating func log(_ failure: String) {
        if failure != loggedFailure, !Task.isCancelled { logger.log(.renewalFailed, "\(failure)") }
        loggedFailure = failure
    }
}
