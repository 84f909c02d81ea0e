<?php

require __DIR__ . '/../vendor/autoload.php';

session_start() or exit('no session');
echo get_parent_class(new App\Logger());
