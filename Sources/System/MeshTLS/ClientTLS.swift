// SPDX-License-Identifier: Apache-2.0

package import NIOCore

#if TLS
    internal import NIOSSL
#endif

/// A client's TLS configuration: its trusted CAs and an optional client certificate.
package struct ClientTLS: Sendable {
    #if TLS
        private let context: NIOSSLContext
    #endif

    /// - Parameter authority: a PEM file of trusted CAs; nil for the system's trust store.
    /// - Parameter identity: PEM files, for a server that requires a client certificate.
    package init(
        authority: String?, identity: (certificate: String, key: String)? = nil
    ) throws(TLSError) {
        #if TLS
            var configuration = TLSConfiguration.makeClientConfiguration()
            configuration.minimumTLSVersion = .tlsv12
            if let authority { configuration.trustRoots = .file(authority) }
            if let (certificate, key) = identity {
                do {
                    configuration.certificateChain =
                        try NIOSSLCertificate.fromPEMFile(certificate).map { .certificate($0) }
                    configuration.privateKey =
                        .privateKey(try NIOSSLPrivateKey(file: key, format: .pem))
                } catch {
                    throw TLSError("cannot read the certificate \(certificate) or its key \(key)")
                }
            }
            do { context = try NIOSSLContext(configuration: configuration) } catch {
                throw TLSError("cannot read CA certificates from \(authority ?? "this host")")
            }
        #else
            throw .notBuilt
        #endif
    }

    /// Creates the channel handler that encrypts a connection to `host`.
    package func handler(for host: String) throws -> any ChannelHandler {
        #if TLS
            // SNI cannot carry an IP address. Without a name, NIOSSL verifies the peer's address.
            let isAddress = (try? SocketAddress(ipAddress: host, port: 0)) != nil
            return try NIOSSLClientHandler(context: context, serverHostname: isAddress ? nil : host)
        #else
            throw TLSError.notBuilt
        #endif
    }
}
