// SPDX-License-Identifier: Apache-2.0

#if TLS
    internal import CNIOBoringSSL

    extension BoringSSL {
        /// Verifies a server's chain as a TLS client does, and returns its path to a root.
        ///
        /// - Parameter roots: a PEM file.
        static func path(of chain: [[UInt8]], roots: String, at time: Int64) throws -> [[UInt8]] {
            let all: [OpaquePointer?] = chain.map { der in
                der.withUnsafeBufferPointer { buffer in
                    var cursor: UnsafePointer<UInt8>? = buffer.baseAddress
                    return d2i_X509(nil, &cursor, buffer.count)
                }
            }
            let store: OpaquePointer? = X509_STORE_new()
            let context: OpaquePointer? = X509_STORE_CTX_new()
            let issuers: OpaquePointer? = OPENSSL_sk_new_null()
            defer {
                X509_STORE_CTX_free(context)
                X509_STORE_free(store)
                OPENSSL_sk_free(issuers)
                for x509 in all { X509_free(x509) }
                ERR_clear_error()
            }
            guard X509_STORE_load_locations(store, roots, nil) == 1 else {
                throw X509Error("cannot read root certificates from \(roots)")
            }
            for x509 in all.dropFirst() { OPENSSL_sk_push(issuers, UnsafeMutableRawPointer(x509)) }
            guard let leaf = all.first, !all.contains(nil),
                X509_STORE_CTX_init(context, store, leaf, issuers) == 1,
                X509_STORE_CTX_set_default(context, "ssl_server") == 1
            else { throw X509Error("the data is not a chain of DER certificates") }
            X509_STORE_CTX_set_time_posix(context, 0, time)
            guard X509_verify_cert(context) == 1 else { throw X509Error(failure(in: context)) }
            let path: OpaquePointer? = X509_STORE_CTX_get0_chain(context)
            return try (0..<OPENSSL_sk_num(path)).map { index in
                try encode { i2d_X509(OpaquePointer(OPENSSL_sk_value(path, index)), &$0) }
            }
        }

        private static func failure(in context: OpaquePointer?) -> String {
            let code: CInt = X509_STORE_CTX_get_error(context)
            if code == X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY {
                return "the chain lacks an issuer, or its root is not trusted"
            }
            let depth: CInt = X509_STORE_CTX_get_error_depth(context)
            return String(cString: X509_verify_cert_error_string(Int(code)))
                + (depth > 0 ? " (issuer \(depth) of the chain)" : "")
        }
    }
#else
    extension BoringSSL {
        static func path(of chain: [[UInt8]], roots: String, at time: Int64) throws -> [[UInt8]] {
            throw missing
        }
    }
#endif
