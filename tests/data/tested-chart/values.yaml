selects: shop
