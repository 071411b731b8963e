// SPDX-License-Identifier: Apache-2.0

/// Shamir's secret sharing, byte by byte in the field of AES. Share `i` is the value at `i + 1`.
enum SecretShares {
    /// Any `threshold` of the shares give the secret, and fewer say nothing about it.
    static func split(
        _ secret: [UInt8], into count: Int, threshold: Int, random: (_ count: Int) -> [UInt8]
    ) -> [[UInt8]] {
        let terms: [[UInt8]] = (1..<threshold).map { _ in random(secret.count) } + [secret]
        return (0..<count).map { index in
            terms.dropFirst().reduce(terms[0]) { sum, term in
                zip(sum, term).map { product($0, UInt8(index + 1)) ^ $1 }
            }
        }
    }

    /// Interpolates at zero. The keys are the shares' indices.
    static func combine(_ shares: [Int: [UInt8]]) -> [UInt8] {
        var secret = [UInt8](repeating: 0, count: shares.first?.value.count ?? 0)
        for (index, share) in shares {
            var weight: UInt8 = 1
            for other in shares.keys where other != index {
                let point = UInt8(other + 1)
                weight = product(weight, product(point, inverse(point ^ UInt8(index + 1))))
            }
            secret = zip(secret, share).map { $0 ^ product($1, weight) }
        }
        return secret
    }

    /// Neither branches on its arguments nor looks them up.
    private static func product(_ left: UInt8, _ right: UInt8) -> UInt8 {
        var (sum, doubled): (UInt8, UInt8) = (0, left)
        for bit in UInt8(0)..<8 {
            sum ^= doubled &* ((right >> bit) & 1)
            doubled = (doubled << 1) ^ (0x1b &* (doubled >> 7))
        }
        return sum
    }

    private static func inverse(_ value: UInt8) -> UInt8 {
        (1..<254).reduce(value) { power, _ in product(power, value) }
    }
}
