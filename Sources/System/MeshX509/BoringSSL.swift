// SPDX-License-Identifier: Apache-2.0

#if TLS
    // NIOSSL has no API to sign a certificate, or to verify one outside a handshake. Its C module
    // is not a stable interface, so no library product may depend on this target.
    internal import CNIOBoringSSL

    /// The calls into BoringSSL. Each clears the thread's error queue, which NIOSSL shares.
    enum BoringSSL {
        static func firstCertificate(in bytes: [UInt8]) throws -> X509Certificate {
            try withCertificate(bytes) { x509, length in
                var (notBefore, notAfter): (Int64, Int64) = (0, 0)
                guard ASN1_TIME_to_posix(X509_get0_notBefore(x509), &notBefore) == 1,
                    ASN1_TIME_to_posix(X509_get0_notAfter(x509), &notAfter) == 1
                else { throw X509Error("the certificate has an invalid validity period") }
                var hash: [UInt8] = Array(repeating: 0, count: Int(SHA256_DIGEST_LENGTH))
                SHA256(bytes, length, &hash)
                var serial: UInt64 = 0
                let isShort: Bool =
                    ASN1_INTEGER_get_uint64(&serial, X509_get0_serialNumber(x509)) == 1
                let profile: CertificateProfile = profile(of: x509)
                // Blank the fields that a renewal changes, so that `fixedFields` stays the same.
                try set(serial: 1, validity: 0...0, in: x509)
                return X509Certificate(
                    der: Array(bytes.prefix(length)), fingerprint: hash,
                    commonName: commonName(in: X509_get_subject_name(x509)),
                    issuerName: commonName(in: X509_get_issuer_name(x509)),
                    notBefore: notBefore, notAfter: notAfter,
                    profile: profile, subjectNames: subjectNames(of: x509),
                    hasCriticalConstraints: hasCriticalConstraints(x509),
                    enclosed: enclosed(in: x509),
                    serial: isShort ? serial : nil,
                    publicKey: try encode { i2d_X509_PUBKEY(X509_get_X509_PUBKEY(x509), &$0) },
                    fixedFields: try encode { i2d_re_X509_tbs(x509, &$0) })
            }
        }

        static func der(ofPEM pem: [UInt8]) throws -> [UInt8] {
            let x509: OpaquePointer = try read("certificate", from: pem) {
                PEM_read_bio_X509($0, nil, nil, nil)
            }
            defer { X509_free(x509) }
            return try encode { i2d_X509(x509, &$0) }
        }

        static func covers(_ host: String, der: [UInt8]) -> Bool {
            let isCovered: Bool? = try? withCertificate(der) { x509, _ in
                X509_check_ip_asc(x509, host, 0) == 1
                    || X509_check_host(x509, host, host.utf8.count, 0, nil) == 1
            }
            return isCovered == true
        }

        static func verify(_ der: [UInt8], issuer: [UInt8]) -> Bool {
            let isSigned: Bool? = try? withCertificate(der) { x509, _ in
                try withCertificate(issuer) { authority, _ in
                    // Accept only ECDSA. With RSA, or with the custom curves that BoringSSL
                    // rejects, a forger could construct a key pair that fits a given signature.
                    guard X509_get_signature_nid(x509) == NID_ecdsa_with_SHA256,
                        let key = X509_get0_pubkey(authority)
                    else { return false }
                    return X509_verify(x509, key) == 1
                }
            }
            return isSigned == true
        }

        /// Compares the names and key identifiers, and verifies no signature.
        static func isIssuer(_ issuer: [UInt8], of der: [UInt8]) -> Bool {
            let result: CInt? = try? withCertificate(der) { x509, _ in
                try withCertificate(issuer) { authority, _ in X509_check_issued(authority, x509) }
            }
            return result == X509_V_OK
        }

        static func isKey(_ pem: [UInt8], of der: [UInt8]) throws -> Bool {
            let key: OpaquePointer = try read("private key that is unencrypted", from: pem) {
                PEM_read_bio_PrivateKey($0, nil, nil, nil)
            }
            defer { EVP_PKEY_free(key) }
            return try withCertificate(der) { x509, _ in X509_check_private_key(x509, key) == 1 }
        }

        static func sign(
            _ der: [UInt8], serial: UInt64, validity: ClosedRange<Int64>, key pem: [UInt8]
        ) throws -> [UInt8] {
            let key: OpaquePointer = try privateKey(pem)
            defer { EVP_PKEY_free(key) }
            return try withCertificate(der) { x509, _ in
                try sign(x509, serial: serial, validity: validity, key: key)
            }
        }

        static func sign(
            _ x509: OpaquePointer, serial: UInt64, validity: ClosedRange<Int64>, key: OpaquePointer
        ) throws -> [UInt8] {
            try set(serial: serial, validity: validity, in: x509)
            guard X509_sign(x509, key, EVP_sha256()) > 0 else {
                throw X509Error("the private key cannot sign with SHA-256")
            }
            return try encode { i2d_X509(x509, &$0) }
        }

        /// The caller frees the key.
        static func privateKey(_ pem: [UInt8]) throws -> OpaquePointer {
            try read("private key", from: pem) { PEM_read_bio_PrivateKey($0, nil, nil, nil) }
        }

        /// Passes the first certificate in `bytes` and its encoded length to `body`.
        static func withCertificate<Value>(
            _ bytes: [UInt8], _ body: (OpaquePointer, Int) throws -> Value
        ) throws -> Value {
            defer { ERR_clear_error() }
            return try bytes.withUnsafeBufferPointer { buffer in
                var cursor: UnsafePointer<UInt8>? = buffer.baseAddress
                guard let start = cursor, let x509 = d2i_X509(nil, &cursor, buffer.count),
                    let end = cursor
                else { throw X509Error("the data is not a DER certificate") }
                defer { X509_free(x509) }
                return try body(x509, end - start)
            }
        }

        static func read(
            _ kind: String, from pem: [UInt8], with parse: (OpaquePointer?) -> OpaquePointer?
        ) throws -> OpaquePointer {
            defer { ERR_clear_error() }
            return try pem.withUnsafeBytes { buffer in
                let input: OpaquePointer? = BIO_new_mem_buf(buffer.baseAddress, buffer.count)
                defer { BIO_free(input) }
                guard input != nil, let object = parse(input) else {
                    throw X509Error("the file contains no PEM \(kind)")
                }
                return object
            }
        }

        static func encode(_ write: (inout UnsafeMutablePointer<UInt8>?) -> CInt) throws
            -> [UInt8]
        {
            var bytes: UnsafeMutablePointer<UInt8>?
            let count: CInt = write(&bytes)
            defer { OPENSSL_free(bytes) }
            guard count > 0 else { throw X509Error("the certificate cannot be encoded") }
            return Array(UnsafeBufferPointer(start: bytes, count: Int(count)))
        }

        private static func set(
            serial: UInt64, validity: ClosedRange<Int64>, in x509: OpaquePointer
        ) throws {
            guard ASN1_INTEGER_set_uint64(X509_get_serialNumber(x509), serial) == 1,
                ASN1_TIME_set_posix(X509_getm_notBefore(x509), validity.lowerBound) != nil,
                ASN1_TIME_set_posix(X509_getm_notAfter(x509), validity.upperBound) != nil
            else { throw X509Error("the validity period is out of range") }
        }

        private static func hasCriticalConstraints(_ x509: OpaquePointer) -> Bool {
            var critical: CInt = 0
            NAME_CONSTRAINTS_free(
                X509_get_ext_d2i(x509, NID_name_constraints, &critical, nil)?
                    .assumingMemoryBound(to: NAME_CONSTRAINTS.self))
            return critical == 1
        }

        private static func commonName(in name: OpaquePointer?) -> String? {
            // RFC 5280 allows 64 characters, each of up to four bytes.
            var text: [CChar] = Array(repeating: 0, count: 257)
            let count: CInt = X509_NAME_get_text_by_NID(
                name, NID_commonName, &text, CInt(text.count))
            return count < 0 ? nil : String(validating: text.prefix(Int(count)), as: UTF8.self)
        }
    }
#else
    enum BoringSSL {
        static let missing: X509Error = X509Error(
            "this program was built without TLS; build it with: swift build -c release --traits TLS"
        )

        static func firstCertificate(in bytes: [UInt8]) throws -> X509Certificate { throw missing }

        static func der(ofPEM pem: [UInt8]) throws -> [UInt8] { throw missing }

        static func covers(_ host: String, der: [UInt8]) -> Bool { false }

        static func verify(_ der: [UInt8], issuer: [UInt8]) -> Bool { false }

        static func isIssuer(_ issuer: [UInt8], of der: [UInt8]) -> Bool { false }

        static func isKey(_ pem: [UInt8], of der: [UInt8]) throws -> Bool { throw missing }

        static func sign(
            _ der: [UInt8], serial: UInt64, validity: ClosedRange<Int64>, key pem: [UInt8]
        ) throws -> [UInt8] { throw missing }
    }
#endif
