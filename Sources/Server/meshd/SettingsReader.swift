// SPDX-License-Identifier: Apache-2.0

/// Looks up given settings. `GivenSetting` has already converted each to its key's type.
struct SettingsReader {
    let values: [String: GivenSetting.Content]

    func string(forKey key: String) -> String? {
        if case .string(let text) = values[key] { text } else { nil }
    }

    func string(forKey key: String, default fallback: String) -> String {
        string(forKey: key) ?? fallback
    }

    func int(forKey key: String) -> Int? {
        if case .int(let number) = values[key] { number } else { nil }
    }

    func int(forKey key: String, default fallback: Int) -> Int { int(forKey: key) ?? fallback }

    func bool(forKey key: String, default fallback: Bool) -> Bool {
        if case .bool(let flag) = values[key] { flag } else { fallback }
    }

    func stringArray(forKey key: String, default fallback: [String]) -> [String] {
        if case .stringArray(let items) = values[key] { items } else { fallback }
    }
}
