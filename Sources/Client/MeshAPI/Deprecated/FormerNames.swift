// SPDX-License-Identifier: Apache-2.0

/// The former name of `StableCode`.
@available(*, deprecated, renamed: "StableCode")
public typealias StableWord = StableCode
