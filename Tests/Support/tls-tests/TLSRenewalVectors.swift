// SPDX-License-Identifier: Apache-2.0

#if TLS
    import Foundation
    import MeshX509
    import Testing

    @Suite struct `TLS renewals` {
        private func read(_ name: String) throws -> (original: X509Certificate, bytes: [UInt8]) {
            let file = URL(filePath: #filePath).deletingLastPathComponent()
                .appending(path: "../../Unit/VectorTests/Vectors/tls-renewal-\(name).pem")
            let all: [X509Certificate] = try String(contentsOf: file, encoding: .utf8)
                .components(separatedBy: "\n\n").map { try X509Certificate(pem: Array($0.utf8)) }
            return (all[0], all.dropFirst().flatMap(\.der))
        }

        @Test func `replace the original, unless only the original is valid`() throws {
            let (original, bytes) = try read("ok")
            let renewal = try Renewal(decoding: bytes, of: original)
            #expect(renewal.encoded == bytes)
            let new: X509Certificate = renewal.certificate
            for time in [0, new.notBefore, original.notAfter + 1, new.notAfter + 1] {
                #expect(new.isPreferred(over: original, at: time))
                #expect(!original.isPreferred(over: new, at: time))
            }
            #expect(!new.isPreferred(over: original, at: new.notBefore - 1))
        }

        @Test(arguments: [
            ("key", "changes"), ("names", "changes"), ("authority", "not signed"),
            ("earlier", "does not expire later"),
        ])
        func `are refused with the reason`(name: String, reason: String) throws {
            let (original, bytes) = try read(name)
            let error = #expect(throws: X509Error.self) {
                try Renewal(decoding: bytes, of: original)
            }
            #expect(error?.description.contains(reason) == true)
        }

        @Test func `are refused if truncated, or if any byte of the certificate changes`() throws {
            let (original, bytes) = try read("ok")
            for index in try X509Certificate(der: bytes).der.indices {
                var changed: [UInt8] = bytes
                changed[index] ^= 0x10
                for bad in [changed, Array(bytes.prefix(index)), Array(bytes.dropLast(index + 1))] {
                    #expect(throws: X509Error.self) { try Renewal(decoding: bad, of: original) }
                }
            }
        }
    }
#endif
