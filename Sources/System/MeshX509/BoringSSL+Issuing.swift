// SPDX-License-Identifier: Apache-2.0

#if TLS
    internal import CNIOBoringSSL

    extension BoringSSL {
        /// The extension for `X509Certificate.enclosed`. Microsoft offers this arc for any GUID.
        /// The arc 2.25 will not do, because Go rejects a certificate with so large a number.
        private static let enclosure: String =
            "1.2.840.113556.1.8000.2554.42199.41453.3489.17104.37694.2266359.43090"

        /// The public key is a SubjectPublicKeyInfo in DER.
        static func newKey() throws -> (pem: [UInt8], publicKey: [UInt8]) {
            let pair: OpaquePointer? = EC_KEY_new_by_curve_name(NID_X9_62_prime256v1)
            defer {
                EC_KEY_free(pair)
                ERR_clear_error()
            }
            guard EC_KEY_generate_key(pair) == 1 else { throw X509Error("cannot create a key") }
            return (
                try write { PEM_write_bio_ECPrivateKey($0, pair, nil, nil, 0, nil, nil) },
                try encode { i2d_EC_PUBKEY(pair, &$0) }
            )
        }

        static func pem(ofDER der: [UInt8]) throws -> [UInt8] {
            try write { PEM_write_bio($0, "CERTIFICATE", "", der, der.count) }
        }

        /// Without an `issuer`, the certificate is self-signed and `publicKey` is ignored.
        static func certify(
            _ publicKey: [UInt8], as profile: CertificateProfile, named name: String,
            validity: ClosedRange<Int64>, serial: UInt64, issuer: [UInt8]?, key pem: [UInt8],
            enclosing enclosed: [UInt8]? = nil
        ) throws -> [UInt8] {
            var extensions: [(name: String, value: String)] = profile.extensions
            if let enclosed {
                let hex: [String] = enclosed.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }
                extensions.append((enclosure, "DER:" + hex.joined()))
            }
            let key: OpaquePointer = try privateKey(pem)
            defer { EVP_PKEY_free(key) }
            func create(for subjectKey: OpaquePointer, by issuer: OpaquePointer?) throws -> [UInt8]
            {
                let x509: OpaquePointer? = X509_new()
                defer {
                    X509_free(x509)
                    ERR_clear_error()
                }
                guard let x509, X509_set_version(x509, Int(X509_VERSION_3)) == 1,
                    X509_set_pubkey(x509, subjectKey) == 1,
                    X509_NAME_add_entry_by_NID(
                        X509_get_subject_name(x509), NID_commonName, MBSTRING_UTF8, name, -1, -1, 0)
                        == 1,
                    X509_set_issuer_name(x509, X509_get_subject_name(issuer ?? x509)) == 1
                else { throw X509Error("cannot create a certificate for '\(name)'") }
                var context = X509V3_CTX()
                X509V3_set_ctx(&context, issuer ?? x509, x509, nil, nil, 0)
                for (name, value) in extensions {
                    let field: OpaquePointer? = X509V3_EXT_nconf(nil, &context, name, value)
                    defer { X509_EXTENSION_free(field) }
                    guard field != nil, X509_add_ext(x509, field, -1) == 1 else {
                        throw X509Error("cannot encode \(name)=\(value)")
                    }
                }
                return try sign(x509, serial: serial, validity: validity, key: key)
            }
            guard let issuer else { return try create(for: key, by: nil) }
            let subjectKey: OpaquePointer = try read("public key", from: publicKey) {
                d2i_PUBKEY_bio($0, nil)
            }
            defer { EVP_PKEY_free(subjectKey) }
            return try withCertificate(issuer) { authority, _ in
                guard X509_check_private_key(authority, key) == 1 else {
                    throw X509Error("the private key does not belong to the authority")
                }
                return try create(for: subjectKey, by: authority)
            }
        }

        static func profile(of x509: OpaquePointer) -> CertificateProfile {
            guard X509_check_ca(x509) == 1 else { return .server(subjectNames(of: x509)) }
            let constraints: UnsafeMutablePointer<NAME_CONSTRAINTS>? = X509_get_ext_d2i(
                x509, NID_name_constraints, nil, nil)?.assumingMemoryBound(
                    to: NAME_CONSTRAINTS.self)
            defer { NAME_CONSTRAINTS_free(constraints) }
            let trees: OpaquePointer? = constraints?.pointee.permittedSubtrees
            let permitted: NameSet = names(
                (0..<OPENSSL_sk_num(trees)).compactMap {
                    OPENSSL_sk_value(trees, $0)?.load(as: GENERAL_SUBTREE.self).base?.pointee
                })
            return X509_get_pathlen(x509) == 0
                ? .issuer(permitted, hosts: subjectNames(of: x509)) : .authority(permitted)
        }

        static func subjectNames(of x509: OpaquePointer) -> NameSet {
            let list = OpaquePointer(X509_get_ext_d2i(x509, NID_subject_alt_name, nil, nil))
            defer { GENERAL_NAMES_free(list) }
            return names(
                (0..<OPENSSL_sk_num(list)).compactMap {
                    OPENSSL_sk_value(list, $0)?.load(as: GENERAL_NAME.self)
                })
        }

        static func enclosed(in x509: OpaquePointer) -> [UInt8]? {
            let name: OpaquePointer? = OBJ_txt2obj(enclosure, 1)
            defer { ASN1_OBJECT_free(name) }
            guard let field = X509_get_ext(x509, X509_get_ext_by_OBJ(x509, name, -1)) else {
                return nil
            }
            return bytes(of: X509_EXTENSION_get_data(field))
        }

        private static func bytes(of string: UnsafePointer<ASN1_STRING>?) -> [UInt8] {
            Array(
                UnsafeBufferPointer(
                    start: ASN1_STRING_get0_data(string), count: Int(ASN1_STRING_length(string))))
        }

        private static func names(_ list: [GENERAL_NAME]) -> NameSet {
            var names = NameSet()
            for name in list where name.type == GEN_DNS || name.type == GEN_IPADD {
                let bytes: [UInt8] = Self.bytes(of: name.d.ia5)
                if name.type == GEN_DNS {
                    names.domains.insert(String(decoding: bytes, as: UTF8.self).lowercased())
                    continue
                }
                // In a constraint, the mask follows the address.
                let half: Int = bytes.count / 2
                let network: NameSet.Network? =
                    NameSet.Network(address: bytes, mask: bytes.map { _ in 0xff })
                    ?? NameSet.Network(address: Array(bytes[..<half]), mask: Array(bytes[half...]))
                if let network { names.networks.insert(network) }
            }
            return names
        }

        private static func write(_ print: (OpaquePointer?) -> CInt) throws -> [UInt8] {
            let output: OpaquePointer? = BIO_new(BIO_s_mem())
            defer {
                BIO_free(output)
                ERR_clear_error()
            }
            var bytes: UnsafePointer<UInt8>?
            var count: Int = 0
            guard output != nil, print(output) > 0, BIO_mem_contents(output, &bytes, &count) == 1
            else { throw X509Error("cannot encode PEM") }
            return Array(UnsafeBufferPointer(start: bytes, count: count))
        }
    }
#else
    extension BoringSSL {
        static func newKey() throws -> (pem: [UInt8], publicKey: [UInt8]) { throw missing }

        static func pem(ofDER der: [UInt8]) throws -> [UInt8] { throw missing }

        static func certify(
            _ publicKey: [UInt8], as profile: CertificateProfile, named name: String,
            validity: ClosedRange<Int64>, serial: UInt64, issuer: [UInt8]?, key pem: [UInt8],
            enclosing enclosed: [UInt8]? = nil
        ) throws -> [UInt8] { throw missing }
    }
#endif
