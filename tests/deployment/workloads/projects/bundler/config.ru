run ->(_env) { [200, {}, [Gem.loaded_specs['puma'].full_gem_path]] }
