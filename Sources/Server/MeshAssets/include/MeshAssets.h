// SPDX-License-Identifier: Apache-2.0

#pragma once

/// A text file that is compiled into the program.
typedef struct {
    const char *_Nullable name;
    const unsigned char *_Nonnull text;
} MeshAsset;

// Each list ends with an entry that has no name.
extern const MeshAsset *_Nonnull const mesh_console_assets;
extern const MeshAsset *_Nonnull const mesh_client_assets;
extern const MeshAsset *_Nonnull const mesh_shop_page_assets;
extern const MeshAsset *_Nonnull const mesh_shop_product_assets;
