// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Logging
internal import Mesh
internal import MeshAPI
internal import MeshTLS
internal import MeshX509
internal import NIOCore
internal import Synchronization

/// The certificate that clients see. If the installed one is the issuer from a ticket, this type
/// signs a certificate for the host's current addresses with it.
///
/// That certificate has the issuer's validity period, so the host's clock plays no part.
final class PresentedCertificate: Sendable {
    private struct State {
        /// The installed certificate, or its renewal.
        var source: X509Certificate?
        var leaf: X509Certificate?
        var nextCheck: ContinuousClock.Instant = .now
        var failure: String?
    }

    /// A connection lists the interfaces again if the last list is older than this.
    private static let checkInterval: Duration = .milliseconds(500)
    private static let addressesMax: Int = 256

    private let tls: ServerTLS
    private let keyFile: String
    private let configured: [String]
    private let names: CertificateNames
    private let logger: Logger
    private let state: Mutex<State> = Mutex(State())

    /// - Parameter hosts: the names and addresses to certify besides those of the interfaces.
    init(tls: ServerTLS, keyFile: String, hosts: [String], names: CertificateNames, logger: Logger)
    {
        self.tls = tls
        self.keyFile = keyFile
        self.configured = hosts.filter { !["0.0.0.0", "::"].contains($0) }
        self.names = names
        self.logger = logger
    }

    /// Whether this server has signed the certificate itself.
    var isLocal: Bool { state.withLock { $0.leaf != nil } }

    func covers(_ host: String) -> Bool {
        refresh()
        return state.withLock { [$0.leaf, $0.source] }.contains {
            X509Certificate.covers(host, der: $0?.der ?? [])
        }
    }

    /// Creates the channel handler that encrypts a new connection.
    func handler(at local: SocketAddress?) throws -> any ChannelHandler {
        refresh()
        return try tls.handler(at: local)
    }

    /// Follows the files, the renewal and the addresses. After a failure the old certificate stays.
    func refresh() {
        // This calls `stat` twice, which costs less than a handshake.
        tls.reloadIfChanged()
        state.withLock { state in
            let (installed, renewed) = tls.certificates
            let der: [UInt8] = renewed ?? installed
            guard state.source?.der != der || (state.leaf != nil && state.nextCheck <= .now) else {
                return
            }
            state.nextCheck = .now + Self.checkInterval
            do {
                try present(try X509Certificate(der: der), in: &state)
                state.failure = nil
            } catch {
                let failure: String = "Cannot issue a TLS certificate: \(error)"
                if failure != state.failure { logger.log(.renewalFailed, "\(failure)") }
                state.failure = failure
            }
        }
    }

    private func present(_ source: X509Certificate, in state: inout State) throws {
        if source.isFromTicket, case .issuer(let constraints, let hosts) = source.profile {
            let wanted: NameSet = try subjects(besides: hosts, within: constraints)
            if source == state.source, wanted == state.leaf?.subjectNames { return }
            state.leaf = try present(wanted, under: source)
            logger.log(
                .certificateRenewed, "Issued a TLS certificate",
                metadata: ["names": "\(wanted.entries.joined(separator: ","))"])
        } else {
            tls.removeLeaf()
            state.leaf = nil
        }
        state.source = source
        names.all = source.subjectNames.union((state.leaf ?? source).subjectNames).domains
            .subtracting(["localhost"]).sorted()
    }

    /// BoringSSL rejects a certificate with any address below an issuer that constrains addresses.
    /// So a client that asks for a name gets one without addresses, and a client of a declared
    /// address gets the authority's own. So does one of a host that the issuer may not certify.
    private func present(_ wanted: NameSet, under issuer: X509Certificate) throws -> X509Certificate
    {
        let signer = CertificateSigner(
            certificate: issuer, key: Array(try Data(contentsOf: URL(filePath: keyFile))))
        func issue(_ names: NameSet) throws -> (certificate: X509Certificate, pem: [UInt8]) {
            try signer.issue(
                .server(names), named: "Holdfast server",
                validity: min(issuer.notBefore, issuer.notAfter)...issuer.notAfter)
        }
        var byName: ServerTLS.Variant?
        var own: NameSet = issuer.subjectNames.subtracting(wanted)
        if issuer.profile.constrainsAddresses,
            let all = NameSet(wanted.domains + wanted.addresses.entries.flatMap(AddressName.all))
        {
            let names: NameSet = all.permitted(by: issuer.profile.names)
            byName = (try issue(names).pem, names.domains)
            own = own.union(issuer.subjectNames.addresses)
        }
        let direct: ServerTLS.Variant? = issuer.enclosed.map { ($0, Set(own.entries)) }
        let (leaf, pem) = try issue(wanted)
        try tls.present(leaf: pem, issuer: issuer.der, byName: byName, direct: direct)
        return leaf
    }

    /// Clients reject the whole certificate if one of its names is outside the constraints.
    /// `URLCheck` reports an advertised address that is left out.
    private func subjects(besides hosts: NameSet, within constraints: NameSet) throws -> NameSet {
        let addresses: [String] = try System.enumerateDevices().compactMap { $0.address?.ipAddress }
            .filter(OwnAddresses.isReachable)
        let all: [String] = configured + addresses.prefix(Self.addressesMax)
        return all.compactMap { NameSet([$0]) }.reduce(hosts) { $0.union($1) }.hosts.permitted(
            by: constraints)
    }
}

/// The DNS names in the presented certificates, which all copies of a configuration share.
final class CertificateNames: Sendable {
    private let names: Mutex<[String]> = Mutex([])
    private let publicState: Mutex<PublicNames> = Mutex(PublicNames())

    var publicNames: PublicNames {
        get { publicState.withLock { $0 } }
        set { publicState.withLock { $0 = newValue } }
    }

    /// The names in the mesh's own certificate.
    var all: [String] {
        get { names.withLock { $0 } }
        set { names.withLock { $0 = newValue } }
    }
}
