<?php

require __DIR__ . '/../vendor/autoload.php';

echo get_parent_class(new App\Logger());
