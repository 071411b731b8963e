// SPDX-License-Identifier: Apache-2.0

/// Why the oracle no longer requires an acknowledged write to be visible, or to stay replaced.
public enum Exemption: String, CaseIterable, Sendable {
    /// Every disk that was known to hold it was wiped, rolled back or switched off for good.
    case lostDisk = "lost-disk"
    /// Corruption may have hit its last known copy, or hidden it from a client that deleted it.
    case corruption
    /// Its author, or the last server known to hold it, was revoked.
    case revocation
    /// It or its successor is on one branch of a forked log.
    case fork
    /// Two servers applied it or its successor, and the copies need not be reconciled.
    case retry
    /// A Byzantine server has written to its key.
    case byzantine
    /// Each write that replaces it is itself exempt, or was never acknowledged or shown.
    case uncertainSuccessor = "uncertain-successor"
}
