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

    private let certificates: PublicCertificates
    private let monitor: ClientMonitor
    private let server: String
    private let tls: ServerTLS?
    private let names: CertificateNames
    private let logger: Logger
    /// The order that was last carried out, and its certificate.
    private var applied: (id: String, certificate: X509Certificate?)?
    private var loggedFailure: String?

    /// Loads the stored certificate, so that the first connection gets it.
    init(node: MeshNode, tls: ServerTLS?, names: CertificateNames, logger: Logger) {
        self.certificates = node.tlsDirectory.ownPublicCertificates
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
        monitor.record(
            publicCertificate: certificate.map { (start: $0.notBefore, end: $0.notAfter) },
            fault: fault)
        guard let delivery else { return }
        do { try await certificates.confirm(delivery, fault: fault) } catch {
            log("Cannot confirm the public certificate: \(error)")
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
            return nil
        }
        guard let tls else { return .noTLS }
        guard let key = delivery.key else { return .noKey }
        let certified = try CertifiedKey(chain: chain, key: key)
        let covered = PublicNames(certified: certified.certificate.subjectNames.domains)
        try tls.present(chain: certified.chain, key: key) { covered.covers($0) }
        applied = (delivery.id, certified.certificate)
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
