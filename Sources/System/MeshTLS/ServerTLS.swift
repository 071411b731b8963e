// SPDX-License-Identifier: Apache-2.0

package import NIOCore

#if TLS
    #if canImport(Darwin)
        internal import Darwin
    #else
        internal import Glibc
    #endif
    internal import NIOSSL
    internal import Synchronization
#endif

/// A failure to set up TLS, with a message for the operator.
package struct TLSError: Error, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }

    /// Whether a handshake failed because the peer's chain did not pass verification.
    package static func isUntrusted(_ error: any Error) -> Bool {
        "\(error)".contains("CERTIFICATE_VERIFY_FAILED")
    }

    /// Explains why a peer's certificate was rejected; nil for any other error.
    package static func reason(of error: any Error) -> String? {
        #if TLS
            if isUntrusted(error) {
                return "its certificate has expired or is not signed by a trusted CA"
            }
            if let error = error as? NIOSSLExtraError, error == .failedToValidateHostname {
                return "its certificate is for a different host"
            }
        #endif
        return nil
    }

    #if !TLS
        static let notBuilt = TLSError(
            "this program was built without TLS; build it with: swift build -c release --traits TLS"
        )
    #endif
}

/// A server's certificate and private key, which are reloaded when their files change.
package final class ServerTLS: Sendable {
    /// A certificate, and the names or the addresses for which it is presented.
    package typealias Variant = (certificate: [UInt8], hosts: Set<String>)

    #if TLS
        private struct State {
            var context: NIOSSLContext
            /// The result of `fileVersions` at the last attempt to load.
            var versions: [Int]
            var expiry: Int
            let configuration: TLSConfiguration
            var certificates: (installed: [UInt8], renewed: [UInt8]?)
            /// This takes precedence over `context`.
            var leaf: NIOSSLContext?
            /// This takes precedence over `leaf`, for connections to these addresses.
            var direct: (context: NIOSSLContext, addresses: Set<String>)?
        }

        /// The certificates that all contexts offer to clients that ask for their names (SNI).
        private final class NamedCertificate: Sendable {
            struct Entry: Sendable {
                let covers: @Sendable (String) -> Bool
                var changes: NIOSSLContextConfigurationOverride = .noChanges

                init(_ source: TLSConfiguration, covers: @escaping @Sendable (String) -> Bool) {
                    self.covers = covers
                    changes.certificateChain = source.certificateChain
                    changes.privateKey = source.privateKey
                }
            }

            let entry: Mutex<Entry?> = Mutex(nil)
            /// These count only if `entry` lacks the name.
            let own: Mutex<[Entry?]> = Mutex([])

            func changes(for host: String?) -> NIOSSLContextConfigurationOverride {
                guard let host else { return .noChanges }
                let all: [Entry?] = [entry.withLock { $0 }] + own.withLock { $0 }
                return all.compactMap(\.self).first { $0.covers(host) }?.changes ?? .noChanges
            }
        }

        private let named: NamedCertificate
        private let certificate: String
        private let key: String
        private let state: Mutex<State>
        private let onReloadError: @Sendable (String) -> Void
    #endif

    /// - Parameters:
    ///   - certificate: a PEM file with the server's certificate, followed by its chain.
    ///   - key: a PEM file with the private key.
    ///   - onReloadError: called if changed files are invalid. The old ones then stay in use.
    package init(
        certificate: String, key: String, onReloadError: @escaping @Sendable (String) -> Void
    ) throws(TLSError) {
        #if TLS
            (self.certificate, self.key, self.onReloadError) = (certificate, key, onReloadError)
            let named = NamedCertificate()
            self.named = named
            state = Mutex(try Self.read(certificate, key, named: named))
        #else
            throw .notBuilt
        #endif
    }

    package func reloadIfChanged() {
        #if TLS
            state.withLock { state in
                let current = Self.fileVersions(certificate, key)
                guard current != state.versions else { return }
                state.versions = current
                do throws(TLSError) {
                    var new: State = try Self.read(certificate, key, named: named)
                    // Rewriting the same certificate must not undo its renewal.
                    if new.certificates.installed == state.certificates.installed,
                        let renewed = state.certificates.renewed
                    {
                        try Self.present(renewed, in: &new)
                    }
                    (new.leaf, new.direct) = (state.leaf, state.direct)
                    state = new
                } catch {
                    onReloadError("\(error); keeping the previous certificate")
                }
            }
        #endif
    }

    /// The certificate in the file, and the one that is presented in its place, both in DER.
    package var certificates: (installed: [UInt8], renewed: [UInt8]?) {
        #if TLS
            state.withLock(\.certificates)
        #else
            ([], nil)
        #endif
    }

    /// Presents another certificate for the same key, as long as the file contains `installed`.
    package func present(_ renewed: [UInt8], inPlaceOf installed: [UInt8]) throws {
        #if TLS
            try state.withLock { state in
                guard state.certificates.installed == installed else {
                    throw TLSError("\(certificate) has just been replaced")
                }
                try Self.present(renewed, in: &state)
            }
        #endif
    }

    /// Presents a certificate that `issuer` has signed, instead of the one in the file.
    ///
    /// - Parameters:
    ///   - leaf: the certificate and its private key, in PEM.
    ///   - byName: another such pair, for the clients that ask for one of its names.
    ///   - direct: a certificate in DER for the key in the file, which needs no issuer. It is for
    ///     the other clients that ask for one of its hosts, or connect to one.
    package func present(leaf: [UInt8], issuer: [UInt8], byName: Variant?, direct: Variant?) throws
    {
        #if TLS
            try state.withLock { state in
                let base: TLSConfiguration = state.configuration
                let context = try NIOSSLContext(configuration: base.presenting(leaf, under: issuer))
                let first: NamedCertificate.Entry? = try byName.map { pem, names in
                    NamedCertificate.Entry(try base.presenting(pem, under: issuer)) {
                        names.contains($0.lowercased())
                    }
                }
                var second: NamedCertificate.Entry?
                state.direct = try direct.map { der, hosts in
                    var configuration: TLSConfiguration = base
                    configuration.certificateChain = [
                        .certificate(try NIOSSLCertificate(bytes: der, format: .der))
                    ]
                    second = NamedCertificate.Entry(configuration) {
                        hosts.contains($0.lowercased())
                    }
                    return (try NIOSSLContext(configuration: configuration), hosts)
                }
                state.leaf = context
                named.own.withLock { $0 = [first, second] }
            }
        #endif
    }

    /// Ends the effect of `present(leaf:issuer:byName:direct:)`.
    package func removeLeaf() {
        #if TLS
            state.withLock { ($0.leaf, $0.direct) = (nil, nil) }
            named.own.withLock { $0 = [] }
        #endif
    }

    /// Presents another certificate to the clients that ask for a name which it `covers`.
    ///
    /// - Parameters:
    ///   - chain: the certificate and then its issuers, in DER.
    ///   - key: the private key in PEM.
    package func present(
        chain: [[UInt8]], key: [UInt8], covers: @escaping @Sendable (String) -> Bool
    ) throws {
        #if TLS
            var configuration: TLSConfiguration = state.withLock { $0.configuration }
            configuration.certificateChain = try chain.map {
                .certificate(try NIOSSLCertificate(bytes: $0, format: .der))
            }
            configuration.privateKey = .privateKey(try NIOSSLPrivateKey(bytes: key, format: .pem))
            // A context rejects now what would otherwise fail in each handshake.
            _ = try NIOSSLContext(configuration: configuration)
            let entry = NamedCertificate.Entry(configuration, covers: covers)
            named.entry.withLock { $0 = entry }
        #endif
    }

    /// Ends the effect of `present(chain:key:covers:)`.
    package func removeNamed() {
        #if TLS
            named.entry.withLock { $0 = nil }
        #endif
    }

    /// Creates the channel handler that encrypts a new connection.
    package func handler(at local: SocketAddress?) throws(TLSError) -> any ChannelHandler {
        #if TLS
            let address = String((local?.ipAddress ?? "").trimmingPrefix("::ffff:"))
            let context: NIOSSLContext = state.withLock { state in
                if let (context, addresses) = state.direct, addresses.contains(address) {
                    return context
                }
                return state.leaf ?? state.context
            }
            return NIOSSLServerHandler(context: context)
        #else
            throw .notBuilt
        #endif
    }

    /// When the certificate expires, in seconds since 1970.
    package var expiry: Int {
        #if TLS
            state.withLock(\.expiry)
        #else
            0
        #endif
    }
}

#if TLS
    extension TLSConfiguration {
        fileprivate func presenting(_ pem: [UInt8], under issuer: [UInt8]) throws -> Self {
            var result: TLSConfiguration = self
            result.certificateChain = [
                .certificate(try NIOSSLCertificate(bytes: pem, format: .pem)),
                .certificate(try NIOSSLCertificate(bytes: issuer, format: .der)),
            ]
            result.privateKey = .privateKey(try NIOSSLPrivateKey(bytes: pem, format: .pem))
            return result
        }
    }

    extension ServerTLS {
        private static func read(_ certificate: String, _ key: String, named: NamedCertificate)
            throws(TLSError) -> State
        {
            // Take the versions first, so that the next connection notices a concurrent change.
            let versions = fileVersions(certificate, key)
            let chain: [NIOSSLCertificate]
            do { chain = try NIOSSLCertificate.fromPEMFile(certificate) } catch {
                throw TLSError("cannot read a PEM certificate from \(certificate)")
            }
            let privateKey: NIOSSLPrivateKey
            do { privateKey = try NIOSSLPrivateKey(file: key, format: .pem) } catch {
                throw TLSError("cannot read a PEM private key from \(key)")
            }
            guard let first = chain.first else {
                throw TLSError("\(certificate) contains no certificate")
            }
            var configuration = TLSConfiguration.makeServerConfiguration(
                certificateChain: chain.map { .certificate($0) },
                privateKey: .privateKey(privateKey))
            configuration.minimumTLSVersion = .tlsv12
            // The server verifies no client, so it need not load the trust store for each context.
            configuration.trustRoots = .certificates([])
            configuration.applicationProtocols = ["http/1.1"]
            configuration.sslContextCallback = { hello, promise in
                promise.succeed(named.changes(for: hello.serverHostname))
            }
            // All output is sent before a close, so the peer's close_notify is hardly needed.
            configuration.shutdownTimeout = .milliseconds(200)
            do {
                return State(
                    context: try NIOSSLContext(configuration: configuration), versions: versions,
                    expiry: Int(first.notValidAfter), configuration: configuration,
                    certificates: (try first.toDERBytes(), nil))
            } catch {
                throw TLSError("the key in \(key) does not match the certificate in \(certificate)")
            }
        }

        private static func present(_ der: [UInt8], in state: inout State) throws(TLSError) {
            do {
                let leaf = try NIOSSLCertificate(bytes: der, format: .der)
                var configuration: TLSConfiguration = state.configuration
                configuration.certificateChain[0] = .certificate(leaf)
                state.context = try NIOSSLContext(configuration: configuration)
                (state.expiry, state.certificates.renewed) = (Int(leaf.notValidAfter), der)
            } catch {
                throw TLSError("cannot use the renewed certificate: \(error)")
            }
        }

        /// The modification time, size and inode of each file, for detecting changes.
        private static func fileVersions(_ paths: String...) -> [Int] {
            paths.flatMap { path in
                var found = stat()
                guard stat(path, &found) == 0 else { return [0] }
                #if canImport(Darwin)
                    let time: timespec = found.st_mtimespec
                #else
                    let time: timespec = found.st_mtim
                #endif
                return [
                    Int(time.tv_sec), Int(time.tv_nsec), Int(found.st_size),
                    Int(clamping: found.st_ino),
                ]
            }
        }
    }
#endif
